# .github/workflows/nightly-search.yml: four machines search for faults, with a new seed each night.
name: nightly search
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  search:
    runs-on: ubuntu-latest
    # The budget applies to each test, and shrinking a failure takes additional time.
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix: {shard: [1, 2, 3, 4]}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version: "3.15", cache: pip}
      - run: pip install wheels/podwire-*.whl pytest -r requirements.txt
      - name: Install the servers that the tests run as pods
        run: sudo apt-get update && sudo apt-get install -y postgresql redis-server
      - name: Allow the user namespaces that run() needs, which Ubuntu restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # All shards need the same seed, so that they divide one search.
      - run: >-
          pytest -m podwire
          --podwire-seed=${{ github.run_number }}
          --podwire-shard=${{ matrix.shard }}/${{ strategy.job-total }}
          --podwire-time-budget=15m
          --podwire-summary=summary.json
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: search-${{ matrix.shard }}
          path: |
            summary.json
            .podwire-replays/
          include-hidden-files: true
