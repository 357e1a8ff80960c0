# Publishes the manual with GitHub Pages. In the repository's settings, first set the source of Pages to "GitHub Actions".
name: Site

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: site

jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
      pages: write
      id-token: write
    environment:
      name: github-pages # its rules must allow the tags v*
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: |
          python3 -m venv dist/.mkdocs
          dist/.mkdocs/bin/pip install mkdocs==1.6.1 mkdocs-material==9.7.6
          dist/.mkdocs/bin/mkdocs build
        env:
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
      - uses: actions/upload-pages-artifact@v4
        with:
          path: dist/site
      - id: deploy
        uses: actions/deploy-pages@v4
