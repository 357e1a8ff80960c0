# `.ci/run full`, each night and before a release. Each step has its own job, because a job may take six hours at most.
# The jobs have no cache, so they also show that a new machine passes.
name: Full

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    strategy:
      fail-fast: false
      matrix:
        step: [gate, long, fuzz, upgrades, release, all-hosts, deployer, kernels, govulncheck]
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns=host
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build the last release
          persist-credentials: false
      - run: .github/prepare-runner
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v2 # the steps install oauth2-proxy, sops, MkDocs, kube-proxy, flux, cosign, Traefik and Compose 5
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run ${{ matrix.step }}
