# This workflow is separate from ci.yml, so that its schedule runs no other job and cannot publish.
name: Vulnerabilities

on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          # The newest patch release. go.mod names the oldest, whose standard library has known vulnerabilities.
          go-version: "1.26"
          check-latest: true
      - run: make check-vulnerabilities VULNDB_REQUIRED=1
