name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # The stages of .ci/run that need only Python and make.
  quick:
    runs-on: ubuntu-24.04
    container:
      image: python:3.15-bookworm
      options: --init
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        stage: [demo, static, test]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - name: Trust the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/run ${{ matrix.stage }}

  # The other stages; weekly, the shards of the thorough run instead.
  slow:
    needs: quick
    runs-on: ubuntu-24.04
    # .ci/install-peers installs Debian 12's packages as peers.  Their tests need network namespaces.
    container:
      image: python:3.15-bookworm
      options: --privileged --init
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        stage: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["thorough 1/4", "thorough 2/4", "thorough 3/4", "thorough 4/4"]'
          || '["serial", "simulations", "peers", "processes"]') }}
    env:
      # Pushes get the same Hypothesis examples each time.  The weekly run draws new ones, and includes
      # the tests marked "thorough".
      HYPOTHESIS_PROFILE: ${{ github.event_name == 'schedule' && 'random' || 'brief' }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
      - name: Trust the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: bash .ci/run ${{ matrix.stage }}

  # New releases of the dependencies would fail unrelated pushes, so only the weekly run tries them.
  newest:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: make test-newest

  # The locked google-re2 has no wheels for older versions of macOS.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - name: Install as a user does, run the demo and verify the lessons
        working-directory: ${{ runner.temp }}
        run: |
          python -m venv user
          user/bin/pip install "$GITHUB_WORKSPACE"
          user/bin/podwire demo
          user/bin/podwire learn verify --strict
      - run: brew install tmux
      - run: make test-macos
