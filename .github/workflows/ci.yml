# Runs .ci/run, and beside it each test group of spec/tiers.lua.
# This workflow is checked with actionlint, but has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      no_flaky:
        description: Fail if a test passes only when it is rerun
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      groups: ${{ steps.list.outputs.groups }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          sudo apt-get update && sudo apt-get install -y --no-install-recommends lua5.4
          groups=$(lua5.4 tools/tiers.lua --json)
          echo "groups=$(jq -c '["ci"] + .' <<<"$groups")" >>"$GITHUB_OUTPUT"

  test:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.list.outputs.groups) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # The specs create namespaces, mount file systems and boot systemd. --init reaps orphaned processes.
      options: --privileged --init
      # The groups `lifecycle` and `containers` keep the upper layers of overlays in /tmp, and Linux refuses one on the
      # container's own overlayfs. Docker gives an anonymous volume the mode of the image's directory.
      volumes: [/tmp]
    env:
      REQUIRE_REAL: 1
      NO_FLAKY: ${{ inputs.no_flaky && 1 || 0 }}
    steps:
      - name: Install what the checkout and make need
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # the group `compatibility` reads the earlier releases
      - name: Let git read the checkout, which belongs to another user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache the Go programs and the static libraries
        uses: actions/cache@v4
        with:
          path: |
            ~/.cache/etcd-bootstrap/bin/etcd*
            ~/.cache/etcd-bootstrap/static
          key: ${{ matrix.group }}-${{ hashFiles('tools/go/**', 'tools/static/*') }}
          restore-keys: ${{ matrix.group }}-
      - if: matrix.group == 'ci'
        run: .ci/run
      - if: matrix.group != 'ci'
        run: make test GROUP=${{ matrix.group }}
