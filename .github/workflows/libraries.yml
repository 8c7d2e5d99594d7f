# Fails if Debian has superseded a library of the static binary, which gets no security updates from its host.
# This workflow is checked with actionlint, but has not run on GitHub yet.
name: Pinned libraries

on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  superseded:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: debian:12
    steps:
      - name: Install what the checkout needs
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the pins with Debian's newest versions
        run: |
          cp tools/static/sources pinned
          tools/static/fetch --update
          diff pinned tools/static/sources || {
            echo "::error::Debian has superseded the libraries above. Read their changelogs, and release if one fixes a vulnerability."
            exit 1
          }
