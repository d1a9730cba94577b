package main

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

const (
	ordersExchange = "orders" // the routing key is the tenant
	receiptsQueue  = "receipts"
)

func ordersQueue(shard string) string { return "orders_" + shard }

// queueArguments selects a replicated queue. The high delivery limit replaces RabbitMQ 4's default
// of 20, after which the broker drops a message.
var queueArguments = amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(1_000_000)}

// setup is a deployment step. It creates each shard's tables and queue, and binds each tenant to the
// queue of its shard. It removes no binding, so it cannot move a tenant; see README.md.
func setup(ctx context.Context, brokerURL string, shards, tenants map[string]string) error {
	for tenant, shard := range tenants {
		if shards[shard] == "" {
			return fmt.Errorf("tenant %s: shard %q is not in SHARDS", tenant, shard)
		}
	}

	firstNode, _, _ := strings.Cut(brokerURL, ",")
	conn, err := amqp091.Dial(strings.TrimSpace(firstNode))
	if err != nil {
		return err
	}
	defer conn.Close()

	channel, err := conn.Channel()
	if err != nil {
		return err
	}

	if err := channel.ExchangeDeclare(ordersExchange, "direct", true, false, false, false, nil); err != nil {
		return err
	}

	if _, err := channel.QueueDeclare(receiptsQueue, true, false, false, false, queueArguments); err != nil {
		return err
	}

	for name, dsn := range shards {
		if err := createTables(ctx, dsn); err != nil {
			return fmt.Errorf("shard %s: %w", name, err)
		}
		if _, err := channel.QueueDeclare(ordersQueue(name), true, false, false, false, queueArguments); err != nil {
			return err
		}
	}

	for tenant, shard := range tenants {
		if err := channel.QueueBind(ordersQueue(shard), tenant, ordersExchange, false, nil); err != nil {
			return err
		}
	}

	return nil
}

func createTables(ctx context.Context, dsn string) error {
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		return err
	}
	defer db.Close()

	if err := migrate.Up(ctx, db, dialect.Postgres); err != nil {
		return err
	}

	// The table has no unique index, so that a duplicate charge would be visible.
	_, err = db.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS charges (tenant text NOT NULL, order_id text NOT NULL)`)
	return err
}
