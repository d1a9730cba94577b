name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
permissions:
  contents: read
# The jobs with servers run in Debian 12, without Docker, so the tests install the versions that
# tests/README.md lists. The timeouts allow for empty caches.
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: &debian
      image: golang:1.27-bookworm
      options: --init --shm-size=1g # the tests kill processes, whose children an init process must reap
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # make compat reads the previous release from the history
      - &trust
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      # .ci/run compiles the core tier, but runs its tests only as part of the extended tier.
      - run: make test
      - run: make vuln
        if: ${{ !cancelled() }}

  release-tier:
    if: ${{ github.event_name != 'pull_request' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: *debian
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests of upgrades build an earlier release
      - *trust
      - run: make test TIER=release

  matrix:
    if: ${{ github.event_name == 'workflow_dispatch' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *trust
      - run: apt-get update && apt-get install -y bzip2 mariadb-server maven default-jdk-headless prometheus
      - uses: mamba-org/setup-micromamba@v3
      - run: make test-matrix
