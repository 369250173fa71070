# .github/workflows/tests.yml: needs no service container, privileges or cluster setup step.
name: tests
on: [push, pull_request]
permissions: {contents: read}
jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version: "3.15", cache: pip}
      - run: pip install wheels/podwire-*.whl pytest pytest-asyncio -r requirements.txt
      - run: pytest --podwire-logs
