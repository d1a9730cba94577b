version: "2"

run:
  timeout: 30m # a new and busy machine compiles everything first
  build-tags: [matrix] # adds the tests of make test-matrix

linters:
  default: none
  enable:
    - depguard # the import rules below
    - dupword
    - errcheck
    - errorlint # errors cross transactions and middlewares wrapped: == and type assertions would miss them
    - forbidigo # only internal/introspect reads private details
    - govet
    - ineffassign
    - misspell
    - nolintlint # a silenced finding names its linter and says why
    - revive # every exported name of a library package is explained
    - rowserrcheck # a result set that ends early must not look complete
    - sqlclosecheck
    - staticcheck
    - testifylint
    - unconvert
    - unparam
    - unused

  settings:
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^runtime\.(FuncForPC|Caller.*)$
          msg: add a probe to internal/introspect
        - pattern: ^reflect\. # including the methods of its types
          msg: add a probe to internal/introspect
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: context-as-argument
          arguments:
            - allow-types-before: "*testing.T,testing.TB" # a helper's t comes first, as in the testing package
        - name: error-naming
        - name: error-return
        - name: unexported-return
    testifylint:
      disable:
        - require-error # a test may well go on after an error it did not expect

    # Who may import whom. Packages that a user's service links stay free of drivers, so that it links only its own.
    depguard:
      rules:
        dialect:
          list-mode: strict
          files: ["**/dialect/**", "!$test"]
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
        uow:
          list-mode: strict
          files: ["**/uow/*.go", "!$test"] # its subdirectories are the leaves for drivers
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/jmoiron/sqlx
            - github.com/watermill-inbox/watermill-inbox/dialect
            - github.com/watermill-inbox/watermill-inbox/internal/ambient
            - github.com/watermill-inbox/watermill-inbox/internal/halfopen
            - github.com/watermill-inbox/watermill-inbox/internal/health
            - github.com/watermill-inbox/watermill-inbox/internal/mysqlserver
            - github.com/watermill-inbox/watermill-inbox/internal/engine
            - github.com/watermill-inbox/watermill-inbox/internal/connpool
            - github.com/watermill-inbox/watermill-inbox/internal/ctxlink
            - github.com/watermill-inbox/watermill-inbox/internal/notify
            - github.com/watermill-inbox/watermill-inbox/internal/timeutil
            - github.com/watermill-inbox/watermill-inbox/internal/txmark
        introspect:
          list-mode: strict
          files: ["**/internal/introspect/*.go", "!$test"]
          allow:
            - $gostd
        unsafe-in-introspect:
          files: ["$all", "!$test", "!**/internal/introspect/**", "!**/internal/testutil/**", "!**/examples/**", "!**/tests/**"]
          deny:
            - {pkg: unsafe, desc: add a probe to internal/introspect}
        inbox:
          list-mode: strict
          files: ["**/inbox/**", "**/transport/*.go", "!**/internal/**", "!$test"]
          allow:
            - $gostd
        telemetry:
          list-mode: strict
          files: ["**/internal/telemetry/**", "!$test"]
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/watermill-inbox/watermill-inbox/internal/timeutil
            - go.opentelemetry.io/otel$ # the API only: the user chooses the SDK
            - go.opentelemetry.io/otel/attribute
            - go.opentelemetry.io/otel/codes
            - go.opentelemetry.io/otel/metric
            - go.opentelemetry.io/otel/propagation
            - go.opentelemetry.io/otel/trace
        stores:
          list-mode: strict
          files: ["**/inboxstore/**", "**/outboxstore/**", "!$test"]
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/connpool
            - github.com/watermill-inbox/watermill-inbox/internal/engine
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/ThreeDotsLabs/watermill$
            - github.com/ThreeDotsLabs/watermill/components/delay
            - github.com/ThreeDotsLabs/watermill/message$
            - github.com/watermill-inbox/watermill-inbox/dialect
            - github.com/watermill-inbox/watermill-inbox/inbox$
            - github.com/watermill-inbox/watermill-inbox/internal/erasure
            - github.com/watermill-inbox/watermill-inbox/internal/jsonedit
            - github.com/watermill-inbox/watermill-inbox/internal/unwrap
            - github.com/watermill-inbox/watermill-inbox/internal/logline
            - github.com/watermill-inbox/watermill-inbox/internal/activity
            - github.com/watermill-inbox/watermill-inbox/internal/msgstate
            - github.com/watermill-inbox/watermill-inbox/internal/optional
            - github.com/watermill-inbox/watermill-inbox/internal/purge
            - github.com/watermill-inbox/watermill-inbox/internal/queryplan
            - github.com/watermill-inbox/watermill-inbox/internal/pauses
            - github.com/watermill-inbox/watermill-inbox/internal/fingerprint
            - github.com/watermill-inbox/watermill-inbox/internal/sqlrows
            - github.com/watermill-inbox/watermill-inbox/internal/storage
            - github.com/watermill-inbox/watermill-inbox/internal/rowformat
            - github.com/watermill-inbox/watermill-inbox/internal/delivery
            - github.com/watermill-inbox/watermill-inbox/internal/identity
            - github.com/watermill-inbox/watermill-inbox/internal/testhook
            - github.com/watermill-inbox/watermill-inbox/internal/timeutil
            - github.com/watermill-inbox/watermill-inbox/internal/transport
            - github.com/watermill-inbox/watermill-inbox/transport
            - github.com/watermill-inbox/watermill-inbox/internal/telemetry
            - github.com/watermill-inbox/watermill-inbox/internal/health
            - github.com/watermill-inbox/watermill-inbox/internal/notify
            - github.com/watermill-inbox/watermill-inbox/outboxstore # accepted messages are a queue on its machinery
            - github.com/watermill-inbox/watermill-inbox/internal/output
            - github.com/watermill-inbox/watermill-inbox/internal/txmark
            - github.com/watermill-inbox/watermill-inbox/uow$
            - go.opentelemetry.io/otel$
            - go.opentelemetry.io/otel/attribute
            - go.opentelemetry.io/otel/codes
            - go.opentelemetry.io/otel/metric
            - go.opentelemetry.io/otel/propagation
            - go.opentelemetry.io/otel/trace
        middleware:
          list-mode: strict
          files: ["**/middleware/**", "!$test"]
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/health
            - github.com/watermill-inbox/watermill-inbox/internal/bounded
            - github.com/watermill-inbox/watermill-inbox/internal/txmark
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/ThreeDotsLabs/watermill$
            - github.com/ThreeDotsLabs/watermill/components/delay
            - github.com/ThreeDotsLabs/watermill/message
            - github.com/cenkalti/backoff/v5
            - github.com/watermill-inbox/watermill-inbox/dialect$ # the classes of errors in which uow answers
            - github.com/watermill-inbox/watermill-inbox/internal/output
            - github.com/watermill-inbox/watermill-inbox/internal/connpool
            - github.com/watermill-inbox/watermill-inbox/inbox$
            - github.com/watermill-inbox/watermill-inbox/internal/logline
            - github.com/watermill-inbox/watermill-inbox/internal/activity
            - github.com/watermill-inbox/watermill-inbox/internal/optional
            - github.com/watermill-inbox/watermill-inbox/internal/queryplan
            - github.com/watermill-inbox/watermill-inbox/internal/pauses
            - github.com/watermill-inbox/watermill-inbox/internal/rowformat
            - github.com/watermill-inbox/watermill-inbox/internal/delivery
            - github.com/watermill-inbox/watermill-inbox/internal/identity
            - github.com/watermill-inbox/watermill-inbox/internal/rewriting
            - github.com/watermill-inbox/watermill-inbox/internal/pipeline
            - github.com/watermill-inbox/watermill-inbox/internal/testhook
            - github.com/watermill-inbox/watermill-inbox/internal/timeutil
            - github.com/watermill-inbox/watermill-inbox/internal/transport
            - github.com/watermill-inbox/watermill-inbox/transport
            - github.com/watermill-inbox/watermill-inbox/internal/unwrap
            - github.com/watermill-inbox/watermill-inbox/internal/telemetry
            - github.com/watermill-inbox/watermill-inbox/uow$
            - go.opentelemetry.io/otel$
            - go.opentelemetry.io/otel/attribute
            - go.opentelemetry.io/otel/codes
            - go.opentelemetry.io/otel/metric
            - go.opentelemetry.io/otel/propagation
            - go.opentelemetry.io/otel/trace
        router:
          list-mode: strict
          files: ["**/router/*.go", "!$test"] # its subdirectories are leaves for brokers
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/engine
            - github.com/watermill-inbox/watermill-inbox/internal/mysqlserver
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/ThreeDotsLabs/watermill$
            - github.com/ThreeDotsLabs/watermill/components
            - github.com/ThreeDotsLabs/watermill/message
            - github.com/ThreeDotsLabs/watermill/pubsub
            - github.com/watermill-inbox/watermill-inbox/internal/recurring
            - github.com/watermill-inbox/watermill-inbox/internal/notify
            - github.com/watermill-inbox/watermill-inbox/dialect
            - github.com/watermill-inbox/watermill-inbox/inbox$
            - github.com/watermill-inbox/watermill-inbox/inboxstore
            - github.com/watermill-inbox/watermill-inbox/internal/connpool
            - github.com/watermill-inbox/watermill-inbox/internal/logline
            - github.com/watermill-inbox/watermill-inbox/internal/activity
            - github.com/watermill-inbox/watermill-inbox/internal/optional
            - github.com/watermill-inbox/watermill-inbox/internal/purge
            - github.com/watermill-inbox/watermill-inbox/internal/queryplan
            - github.com/watermill-inbox/watermill-inbox/internal/pauses
            - github.com/watermill-inbox/watermill-inbox/internal/delivery
            - github.com/watermill-inbox/watermill-inbox/internal/identity
            - github.com/watermill-inbox/watermill-inbox/internal/storage
            - github.com/watermill-inbox/watermill-inbox/internal/testhook
            - github.com/watermill-inbox/watermill-inbox/internal/rowformat
            - github.com/watermill-inbox/watermill-inbox/internal/timeutil
            - github.com/watermill-inbox/watermill-inbox/internal/pipeline
            - github.com/watermill-inbox/watermill-inbox/internal/transport
            - github.com/watermill-inbox/watermill-inbox/transport
            - github.com/watermill-inbox/watermill-inbox/internal/unwrap
            - github.com/watermill-inbox/watermill-inbox/internal/output
            - github.com/watermill-inbox/watermill-inbox/internal/telemetry
            - github.com/watermill-inbox/watermill-inbox/internal/halfopen
            - github.com/watermill-inbox/watermill-inbox/internal/health
            - github.com/watermill-inbox/watermill-inbox/middleware
            - github.com/watermill-inbox/watermill-inbox/outboxstore
            - github.com/watermill-inbox/watermill-inbox/uow$
            - go.opentelemetry.io/otel$
            - go.opentelemetry.io/otel/attribute
            - go.opentelemetry.io/otel/codes
            - go.opentelemetry.io/otel/metric
            - go.opentelemetry.io/otel/propagation
            - go.opentelemetry.io/otel/trace
        pipeline:
          list-mode: strict
          files: ["**/internal/pipeline/**", "**/internal/transport/**", "**/internal/unwrap/**", "!$test"]
          allow: # neither middleware nor router, which import them
            - github.com/ThreeDotsLabs/watermill$ # the logger
            - $gostd
            - go.opentelemetry.io/otel/metric$
            - github.com/ThreeDotsLabs/watermill/message$
            - github.com/ThreeDotsLabs/watermill/message/router/middleware
            - github.com/sony/gobreaker # the errors of Watermill's CircuitBreaker
            - github.com/watermill-inbox/watermill-inbox/dialect
            - github.com/watermill-inbox/watermill-inbox/inbox$
            - github.com/watermill-inbox/watermill-inbox/internal
            - github.com/watermill-inbox/watermill-inbox/outboxstore$
            - github.com/watermill-inbox/watermill-inbox/transport
            - github.com/watermill-inbox/watermill-inbox/uow$
        console:
          list-mode: strict
          files: ["**/console/*.go", "!$test", "!**/examples/**"]
          allow:
            - $gostd
            - github.com/ThreeDotsLabs/watermill$
            - github.com/ThreeDotsLabs/watermill/message$
            - github.com/watermill-inbox/watermill-inbox/dialect$
            - github.com/watermill-inbox/watermill-inbox/inbox$
            - github.com/watermill-inbox/watermill-inbox/inboxstore
            - github.com/watermill-inbox/watermill-inbox/internal/erasure
            - github.com/watermill-inbox/watermill-inbox/internal/urllimit
            - github.com/watermill-inbox/watermill-inbox/internal/logline
            - github.com/watermill-inbox/watermill-inbox/internal/activity
            - github.com/watermill-inbox/watermill-inbox/internal/msgstate
            - github.com/watermill-inbox/watermill-inbox/internal/optional
            - github.com/watermill-inbox/watermill-inbox/internal/queryplan
            - github.com/watermill-inbox/watermill-inbox/internal/pauses
            - github.com/watermill-inbox/watermill-inbox/internal/timeutil
            - github.com/watermill-inbox/watermill-inbox/internal/fingerprint
            - github.com/watermill-inbox/watermill-inbox/internal/jsonedit
            - github.com/watermill-inbox/watermill-inbox/internal/summary
            - github.com/watermill-inbox/watermill-inbox/internal/sqlrows
            - github.com/watermill-inbox/watermill-inbox/internal/storage
            - github.com/watermill-inbox/watermill-inbox/internal/rowformat
            - github.com/watermill-inbox/watermill-inbox/outboxstore
            - github.com/watermill-inbox/watermill-inbox/uow$
        nobody-imports-router:
          files: ["$all", "!**/router/**", "!**/examples/**", "!**/cmd/**", "!**/tests/**", "!**/uow/wmsqlv4/*_test.go", "!**/internal/transport/*_test.go"]
          deny:
            - pkg: github.com/watermill-inbox/watermill-inbox/router
              desc: the router is put together from the other packages and known to programs only
        leaves-of-uow:
          list-mode: strict
          files: ["**/uow/pgxuow/**", "**/uow/wmsqluow/**", "**/uow/wmsqlv4/**", "**/uow/entuow/**", "**/uow/mysqluow/**", "!$test"]
          allow:
            - $gostd
            - github.com/watermill-inbox/watermill-inbox/internal/introspect
            - github.com/watermill-inbox/watermill-inbox/dialect$ # the numbers of MySQL's errors
            - github.com/watermill-inbox/watermill-inbox/internal/ambient
            - github.com/watermill-inbox/watermill-inbox/internal/halfopen
            - github.com/watermill-inbox/watermill-inbox/internal/health
            - github.com/watermill-inbox/watermill-inbox/internal/connpool
            - github.com/watermill-inbox/watermill-inbox/internal/ctxlink
            - github.com/watermill-inbox/watermill-inbox/internal/notify
            - github.com/watermill-inbox/watermill-inbox/internal/mysqlserver
            - github.com/watermill-inbox/watermill-inbox/uow$
            - github.com/watermill-inbox/watermill-inbox/internal/delivery
            - github.com/watermill-inbox/watermill-inbox/internal/identity
            - github.com/watermill-inbox/watermill-inbox/internal/sqlrows
            - github.com/watermill-inbox/watermill-inbox/internal/txmark
            - github.com/jackc/pgx/v5
            - github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql
            - github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql
            - entgo.io/ent/dialect
        drivers-in-leaves:
          files:
            - $all
            - "!$test"
            - "!**/uow/pgxuow/**"
            - "!**/uow/wmsqluow/**"
            - "!**/uow/wmsqlv4/**"
            - "!**/uow/entuow/**"
            - "!**/router/rabbitmq/**"
            - "!**/cmd/**"
            - "!**/examples/**"
            - "!**/tests/**"
            - "!**/internal/testutil/services/**"
          deny:
            - {pkg: github.com/lib/pq, desc: "the user chooses the driver; leaves, programs and tests may"}
            - {pkg: github.com/jackc/pgx, desc: "the user chooses the driver; leaves, programs and tests may"}
            - {pkg: github.com/go-sql-driver/mysql, desc: "the user chooses the driver; leaves, programs and tests may"}
            - {pkg: modernc.org/sqlite, desc: "the user chooses the driver; leaves, programs and tests may"}
            - {pkg: github.com/rabbitmq/amqp091-go, desc: "the user chooses the driver; leaves, programs and tests may"}
            - {pkg: github.com/ThreeDotsLabs/watermill-amqp, desc: "the user chooses the driver; leaves, programs and tests may"}
            - {pkg: github.com/ThreeDotsLabs/watermill-sql, desc: "the user chooses the driver; leaves, programs and tests may"}
        franz-go-in-kafka:
          files: ["$all", "!**/router/kafka/**", "!**/examples/**", "!**/tests/**"]
          deny:
            - {pkg: github.com/twmb/franz-go, desc: only the module router/kafka requires a Kafka client}
        kafka:
          files: ["**/router/kafka/**"]
          deny:
            - {pkg: github.com/twmb/franz-go/pkg/kfake, desc: tests that need a broker belong in tests/e2e/kafka}
            - {pkg: github.com/IBM/sarama, desc: compatibility tests belong in tests/e2e/kafka}
            - {pkg: github.com/ThreeDotsLabs/watermill-kafka, desc: compatibility tests belong in tests/e2e/kafka}
        goose-in-migrate:
          files: ["$all", "!**/migrate/**"]
          deny:
            - pkg: github.com/pressly/goose
              desc: package migrate is the one that runs migrations

  exclusions:
    # Not the built-in presets: they would also hide missing comments on exported names.
    generated: strict
    rules:
      - path: (^|/)(internal/(introspect|testutil)|tests|examples)/|_test\.go$
        linters: [forbidigo]
      # These files describe a type parameter, or implement an interface of database/sql/driver.
      - path: (^|/)(uow/(context|txor|mysqluow/results)|internal/ambient/sql_rows)\.go$
        linters: [forbidigo]
        text: use of `(reflect\.(Type|TypeFor|Interface)|t\.Kind)`
      # Tests and programs are read from the top, their exported names are nobody's interface.
      # Not tests/storetest, which others call.
      - path: (^|/)(tests/(e2e|docs|services|internal/(gotest|repository)|bench)|internal/testutil/(services|testlog)|examples|cmd)/|_test\.go$
        linters: [revive]
        text: should have (a package comment|comment or be unexported)
      # What a test or an example leaves open ends with it; a failure to close is not what it is about.
      - path: (^|/)examples/|_test\.go$
        linters: [errcheck]
        text: \.Close` is not checked
      # Rows of test data are SQL, where NULL, NULL is no slip.
      - path: _test\.go$
        linters: [dupword]
        text: NULL
      # A test often passes the one value it needs to a helper that could take others.
      - path: _test\.go$
        linters: [unparam]
      # The library calls the plumbing that is deprecated for its users.
      - path-except: (^|/)examples/
        linters: [staticcheck]
        text: "is deprecated: .*plumbing"
      # The library requires an older Watermill and an older lib/pq than the workspace has: see CONTRIBUTING.md.
      - linters: [govet, staticcheck]
        text: AddNoPublisherHandler is deprecated|pq\.ErrorCode (is deprecated|should be inlined)

formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes:
        - github.com/watermill-inbox/watermill-inbox
