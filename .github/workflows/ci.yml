# This workflow passes actionlint, but it has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        # Each stage of .ci/run gets a machine of its own. Changes get the first tier. The nightly
        # run, and one that is started by hand, get both. `dist` is `make dist`.
        stage: >-
          ${{ fromJSON(contains(fromJSON('["push", "pull_request"]'), github.event_name)
          && '["dist", "slow", "checks", "packages", "quick", "nodes", "deadlines"]'
          || '["dist", "slow", "checks", "packages", "quick", "nodes", "deadlines",
          "more-slow", "packaged-python", "more-nodes", "more-deadlines", "clouds", "hosts"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: python:3.15-bookworm # Debian 12, with the version in .python-version
      # The tests create network namespaces, and need a process that reaps orphans.
      options: --privileged --init
    env:
      LANG: C.UTF-8
    steps:
      - name: Install Git and Debian's Python
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git netbase python3
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - if: matrix.stage != 'dist'
        run: .ci/run ${{ matrix.stage }}
      - if: matrix.stage == 'dist'
        run: |
          .ci/install-packages binutils-aarch64-linux-gnu # for the arm64 packages
          make dist
