# The checks are in .ci/run.
# A tag vX.Y.Z publishes what the jobs built, once all of them have passed. deploy/DESIGN.md lists the settings that it needs.
name: CI

on:
  push:
    branches: [main]
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, test, e2e, sdk, guards]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility tests and errcheck compare with released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache-dependency-path: |
            go.sum
            .ci/tools/go.sum
            .ci/lint.mk
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # The runner's user is not root, so the tests that need a network namespace or a mount are skipped.
      - run: bash .ci/run "$STAGE"
        env:
          STAGE: ${{ matrix.stage }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - run: make test

  # Builds the release files of every platform, and both SDKs. It restores no cache, because a tag publishes the result.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: test "$GITHUB_REF_NAME" = "v$(cat cmd/memory-graph/VERSION)"
      - uses: actions/setup-go@v7
        with:
          # go.mod names the oldest Go that works. A release needs the fixes of the newest patch.
          go-version: "1.26"
          check-latest: true
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # `make release` installs its pinned tools with micromamba.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make release sdk
      - name: Collect the files
        run: |
          mkdir -p bin/packages/{release,python,npm}
          cp bin/release/{*.tar.gz,*.zip,*.deb,*.cdx.json,SHA256SUMS} bin/packages/release
          cp bin/sdk/dist/*.whl bin/packages/python
          cp bin/sdk/dist/*.tgz bin/packages/npm
          cd bin/packages/release && sha256sum --check SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: bin/packages
          if-no-files-found: error
          retention-days: 7

  # Only the jobs below can publish. They check out no source, and run no build script.
  publish-release:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [check, macos, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: gh release create "$GITHUB_REF_NAME" release/* --verify-tag --notes "CHANGELOG.md lists the changes."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

  publish-python:
    needs: publish-release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      id-token: write # trusted publishing
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: python

  publish-npm:
    needs: publish-release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: npm
    permissions:
      id-token: write # trusted publishing
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - run: npm publish ./npm/*.tgz
