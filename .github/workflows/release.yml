# Publishes the packages, the archives for macOS and their checksums for a tag. CONTRIBUTING.md has the steps of a release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/full.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # with the tags, from which the version comes
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: systemd/package/release "$GITHUB_REF_NAME" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist/packages
          if-no-files-found: error

  # Only this job may write to the repository, and it runs no code of the dependencies.
  publish:
    needs: [full, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md ./*.deb ./*.rpm ./*.tar.gz SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
