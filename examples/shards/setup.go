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

// The flags of the AMQP declarations.
const (
	durable    = true
	autoDelete = false
	internal   = false
	exclusive  = false
	noWait     = false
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

	err = channel.ExchangeDeclare(ordersExchange, "direct", durable, autoDelete, internal, noWait, nil)
	if err != nil {
		return err
	}

	if err := declareQueue(channel, receiptsQueue); err != nil {
		return err
	}

	for name, dsn := range shards {
		if err := createTables(ctx, dsn); err != nil {
			return fmt.Errorf("shard %s: %w", name, err)
		}
		if err := declareQueue(channel, ordersQueue(name)); err != nil {
			return err
		}
	}

	for tenant, shard := range tenants {
		if err := channel.QueueBind(ordersQueue(shard), tenant, ordersExchange, noWait, nil); err != nil {
			return err
		}
	}

	return nil
}

func declareQueue(channel *amqp091.Channel, name string) error {
	_, err := channel.QueueDeclare(name, durable, autoDelete, exclusive, noWait, queueArguments)
	return err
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
