name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60 # allows for empty caches; the budgets in CONTRIBUTING.md apply to warm ones
    strategy:
      fail-fast: false
      matrix:
        include:
          - {rabbitmq: "3.13", mysql: "mariadb:10.6"}
          - {rabbitmq: "4.1", mysql: "mysql:8.0"}
          - {rabbitmq: "4.3", mysql: "mysql:8.4"}
          - {rabbitmq: "4.3", mysql: "mariadb:11.8"}
    env:
      RABBITMQ_VERSION: ${{ matrix.rabbitmq }}
      MYSQL_IMAGE: ${{ matrix.mysql }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.work
      - run: .ci/run
      # .ci/run tests most of the library's packages with their oldest dependencies, and does not shuffle cached packages.
      - run: make test test-release
        if: ${{ github.event_name != 'pull_request' }}
        env:
          GOFLAGS: -shuffle=on
      - run: make vuln
        if: ${{ !cancelled() }}
