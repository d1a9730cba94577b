# Builds the site for every change, and can publish the main branch's site to GitHub Pages.
# To publish it, choose the source "GitHub Actions" under Settings > Pages, and set the
# repository variable PUBLISH_SITE to true.
name: site
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - run: make site

  # This job builds the site again, because its links must include the path at which Pages serves it.
  publish:
    if: ${{ vars.PUBLISH_SITE == 'true' && github.ref == 'refs/heads/main' }}
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    concurrency: pages
    permissions:
      contents: read
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - id: pages
        uses: actions/configure-pages@v6
      - run: make site
        env:
          SITE_PATH: ${{ steps.pages.outputs.base_path }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: .bin/site
      - id: deployment
        uses: actions/deploy-pages@v5
