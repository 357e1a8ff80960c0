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
      - id: keys
        run: |
          {
            echo "go=$(go env GOVERSION)"
            echo "build=$(go env GOCACHE)"
            echo "modules=$(go env GOMODCACHE)"
            echo "week=$(date +%G-%V)"
          } >>"$GITHUB_OUTPUT"
      # A cache cannot be updated, so the keys have the week. Go deletes what it has not used for five days.
      - uses: actions/cache@v4
        with:
          path: |
            ${{ steps.keys.outputs.build }}
            ${{ steps.keys.outputs.modules }}
          key: build-${{ steps.keys.outputs.go }}-${{ hashFiles('go.sum') }}-${{ steps.keys.outputs.week }}
          restore-keys: build-${{ steps.keys.outputs.go }}-
      - uses: actions/cache@v4
        with:
          path: ~/.cache/poplin-ci # see .ci/cache
          key: hosts-${{ hashFiles('.ci/cache', '.ci/hosts', '.ci/images', 'overlay/record/release.go') }}-${{ steps.keys.outputs.week }}
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: times
          path: dist/times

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
