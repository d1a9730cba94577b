package main

const helpText = `usage: orders [flags]

Demonstrates that the inbox makes each handler's database writes commit exactly once, despite
duplicate deliveries, failing handlers and killed processes.

An order service places orders. A billing consumer charges each placed order, and a shipping
consumer ships each charged order. Every event goes through the transactional outbox: it is
committed together with the service's own writes, and published afterward.

  order service ──outbox──▶ orders_placed ──▶ billing ──outbox──▶ orders_charged ──▶ shipping
   (orders)                                  (charges)                              (shipments)

The workload runs twice:

  pass 1  inbox off   plain at-least-once delivery: some orders are charged or shipped repeatedly
  pass 2  inbox on    duplicates are skipped: each order is charged and shipped once

The charges and shipments tables have no unique constraint, so duplicate rows can be counted.

In every mode, about 7% of handler calls fail or panic after writing and before the commit.

Modes:

  default  Needs no server. The database is a SQLite file, and the durable inbox in that file
           replaces the broker. About 20% of the messages are redelivered after they are acked,
           to simulate lost acks. The order service runs in one process; each consumer and the
           outbox forwarder run in two. Random processes are killed with SIGKILL and restarted.
  -real    Runs and kills the same processes, on Postgres and RabbitMQ. Lost acks are not
           simulated, so duplicates come from the killed processes.
  -broker  Runs in one process on SQLite, with an in-memory broker and no kills. The broker
           delivers about a third of the messages twice, either concurrently or after the ack.

The result table has one row for each pass and consumer:

` + columnLegend + `
In pass 1, shipping has more duplicate rows than billing, because each duplicate charge also
publishes another orders_charged event.

The output ends with the totals of pass 2 as key=value pairs. kills is the number of killed
processes. double (duplicate rows), lost and duplicates_skipped are sums over both consumers.

Exit codes: 0 if pass 2 has no duplicate rows and no lost orders; 1 if it has any, or on an
error; 2 for invalid flags; 130 if interrupted.

Flags:
`

// columnLegend explains the result table. It is printed below the table and in the help text.
const columnLegend = `  delivered       messages the consumer received, including redeliveries
  processed       deliveries whose transaction committed
  skipped         duplicate deliveries that the inbox acked without calling the handler
  failed          deliveries cut short by an error, a panic or a kill; nothing was committed
  rows            charges or shipments in the database; there should be one per order
  duplicate rows  extra charges or shipments for an order that already had one
  lost            orders that the consumer never charged or shipped
`

const helpExamples = `
Examples:
  go run ./examples/orders
  go run ./examples/orders -orders 200 -seed 7
  go run ./examples/orders -keep -dir .        # keep the databases, to inspect with sqlite3
  go run ./examples/orders -broker             # one process, with an in-memory broker
  go run -tags prometheus ./examples/orders -broker -orders 100000 -metrics 127.0.0.1:9464
  make demo-real                               # start Postgres and RabbitMQ, and run with -real
  make demo-real ARGS=-mysql                   # use MariaDB instead of Postgres
  ` + postgresVariable + `=postgres://... ` + amqpVariable + `=amqp://... \
    go run ./examples/orders -real -kills 30
`
