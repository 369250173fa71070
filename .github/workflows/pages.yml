name: Pages

# Publishes the documentation and the lessons that run in a browser.  In the repository's Pages
# settings, the source must be "GitHub Actions".
on:
  push:
    branches: [main]
  workflow_dispatch:

permissions: {}

# A deployment that has started is finished before the next one begins.
concurrency:
  group: pages
  cancel-in-progress: false

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
      pages: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      # The export runs Pyodide under Node.js to compile the bytecode that the page loads.
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - id: pages
        name: Look up the site's URL
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          url=$(gh api "repos/$GITHUB_REPOSITORY/pages" --jq .html_url)
          echo "base_url=${url%/}" >>"$GITHUB_OUTPUT"
      - run: make site
        env:
          SITE_URL: ${{ steps.pages.outputs.base_url }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: dist/site

  # Only this job may publish, and it runs none of the repository's code.
  deploy:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
