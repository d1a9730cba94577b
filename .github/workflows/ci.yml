name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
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
      - run: make vuln
        if: ${{ !cancelled() }}
