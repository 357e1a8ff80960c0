name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # .ci/run needs root on Debian, and creates namespaces and cgroups.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns=host
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade test builds the last release
          persist-credentials: false
      - run: .github/prepare-runner
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v2 # the gate installs oauth2-proxy, sops and MkDocs
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 20
    env:
      CGO_ENABLED: "0" # as in a release
      RAPID_SEED: "1" # as in the gate
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - run: .ci/test-author
      - run: .ci/macos test
