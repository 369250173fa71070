name: Release

# A published release gets the sdist and the wheels.  A manual run only builds and tests them.
on:
  release:
    types: [published]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  pure:
    name: sdist and pure wheel
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - name: Build
        run: |
          python -m pip install --require-hashes -r locks/requirements-build.lock
          python -m hatchling build
      - name: Check that the tag names this version
        if: github.event_name == 'release'
        env:
          TAG: ${{ github.event.release.tag_name }}
        run: |
          version=$(python -m hatchling version)
          if [ "${TAG#v}" != "$version" ]; then
            echo "::error::The tag is $TAG, but the version in pyproject.toml is $version."
            exit 1
          fi
      - name: Test the wheel
        run: |
          python -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install dist/*.whl
          cd "$RUNNER_TEMP"
          venv/bin/podwire doctor >doctor.txt
          grep 'packet path  *pure Python$' doctor.txt
          venv/bin/podwire demo
      - uses: actions/upload-artifact@v7
        with:
          name: dist-pure
          path: dist/*
          if-no-files-found: error

  compiled:
    name: compiled wheels (${{ matrix.runner }})
    needs: pure
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    steps:
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/download-artifact@v8
        with:
          name: dist-pure
          path: dist
      # [tool.cibuildwheel] in pyproject.toml selects the wheels and tests each of them.
      - name: Build from the sdist and test
        run: |
          python -m pip install cibuildwheel==4.4.0
          python -m cibuildwheel --output-dir wheelhouse dist/*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.runner }}
          path: wheelhouse/*.whl
          if-no-files-found: error

  newest:
    name: newest allowed dependencies
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: make test-newest

  attach:
    if: github.event_name == 'release'
    needs: [pure, compiled, newest]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - name: Attach the files to the release
        env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ github.event.release.tag_name }}
        run: gh release upload "$TAG" dist/* --clobber --repo "$GITHUB_REPOSITORY"
