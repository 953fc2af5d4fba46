name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The tests of compatibility build the releases from the history.
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache: false # Root has another cache.
      - name: Run the tests as root, which mounts need
        run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" CI=true .ci/run

  packages:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The version counts the commits since the last release.
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: .ci/install --bundle
      - run: make packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: bin/dist
          if-no-files-found: error
