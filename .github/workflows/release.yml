# Tests a tag, pushes its container image and Helm chart, and creates a release with its packages.
# Nothing is pushed until every test and build has passed, and the release comes last.
#
# Set the repository's variable REGISTRY to the host name of GitHub's container registry.
# This workflow is only checked with actionlint. It has not run on GitHub yet, and the image has not been built on arm64.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      no_flaky: true

  # Without a cache, so that everything is built from the pinned sources.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: debian:12
    steps:
      - name: Install what the checkout and make need
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make python3-venv
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag, and extract its changelog section
        run: mkdir build && tools/release --notes "$GITHUB_REF_NAME" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" >build/notes.md
      - name: Build the packages
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE" # the packages take the commit's date
          tools/deps build static
          make -j"$(nproc)" dist STRICT=1
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: |
            build/dist
            build/notes.md
          if-no-files-found: error

  # On a runner of each architecture, because compiling etcdutl under emulation is slow.
  image:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: tools/publish image build/publish
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.runner }}
          path: build/publish
          if-no-files-found: error

  push:
    needs: [test, build, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          pattern: image-*
          merge-multiple: true
          path: build/publish
      - run: tools/publish chart build/publish
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          printenv TOKEN | docker login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY"
          printenv TOKEN | helm registry login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY"
      - run: tools/publish push build/publish

  publish:
    needs: push
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "${GITHUB_REF_NAME#v}" --notes-file notes.md dist/*
