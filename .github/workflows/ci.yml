# This workflow passes actionlint, but it has not run on GitHub. All checks are in .ci/run.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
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
          node-version: "^20.19"
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      # The runner's user is not root, so the faults that need a network namespace or a mount are skipped.
      - run: bash .ci/run
