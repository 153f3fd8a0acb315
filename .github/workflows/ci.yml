# This workflow passes actionlint, but it has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run, make dist]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12
      # The tests create network namespaces, and need a process that reaps orphans.
      options: --privileged --init
    env:
      LANG: C.UTF-8
    steps:
      - name: Install Git and Python
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git netbase python3
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - run: .ci/install-packages
      - run: ${{ matrix.command }}
