package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jmoiron/sqlx"
	amqp091 "github.com/rabbitmq/amqp091-go"
)

// environment holds the database and queues of one pass that runs in child processes. With -real, these
// are a schema, topics and queues whose names are unique to the pass. Otherwise they are in a
// SQLite file; see [newLocalEnvironment].
type environment struct {
	local     bool
	driver    string
	db        *sqlx.DB
	dsn       string
	amqpURL   string
	schema    string
	topics    Topics
	directory string // directory of the fileTally counters
}

// newEnvironment creates the tables and queues of a pass. The caller deletes them with remove.
func newEnvironment(ctx context.Context, cfg config, p pass) (_ *environment, err error) {
	if !cfg.real {
		return newLocalEnvironment(ctx, cfg, p)
	}

	name := "orders_" + strings.ToLower(rand.Text()[:12]) + "_" + p.slug
	e := &environment{
		driver:    "postgres",
		dsn:       withSearchPath(cfg.databaseDSN, name),
		amqpURL:   cfg.amqpURL,
		schema:    name,
		topics:    Topics{Placed: name + "_placed", Charged: name + "_charged"},
		directory: filepath.Join(cfg.directory, p.slug),
	}

	if cfg.mysql {
		e.driver = "mysql"
		e.dsn, err = withDatabase(cfg.databaseDSN, name)
		if err != nil {
			return nil, fmt.Errorf("%s (%s): %w", e.driver, cfg.databaseVariable(), err)
		}
	}

	if err := os.Mkdir(e.directory, 0o700); err != nil {
		return nil, err
	}

	if err := createSchema(ctx, cfg, e.driver, name); err != nil {
		return nil, fmt.Errorf("%s (%s): %w", e.driver, cfg.databaseVariable(), err)
	}

	const connections = 2
	e.db, err = openPool(e.driver, e.dsn, connections)
	if err != nil {
		return nil, fmt.Errorf("%s (%s): %w", e.driver, cfg.databaseVariable(), err)
	}
	defer func() {
		if err != nil {
			_ = e.remove(context.WithoutCancel(ctx)) // may fail for the same reason as the setup
		}
	}()

	if err := createTables(ctx, e.db, dialects[e.driver]); err != nil {
		return nil, err
	}

	for consumer, topic := range e.topicsByConsumer() {
		if err := declareQueue(e.amqpURL, consumer, topic); err != nil {
			return nil, fmt.Errorf("rabbitmq (%s): %w", amqpVariable, err)
		}
	}

	return e, nil
}

// createSchema creates the schema that the environment's connections use. On MySQL, a schema is a
// database.
func createSchema(ctx context.Context, cfg config, driver, name string) error {
	db, err := openPool(driver, cfg.databaseDSN, 1)
	if err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "CREATE SCHEMA "+name)
	return errors.Join(err, db.Close())
}

// topicsByConsumer maps each consumer to its topic.
func (e *environment) topicsByConsumer() map[string]string {
	return map[string]string{billing: e.topics.Placed, shipping: e.topics.Charged}
}

func (e *environment) childConfig(cfg config, p pass) childConfig {
	return childConfig{
		Driver:    e.driver,
		Local:     e.local,
		DSN:       e.dsn,
		AMQPURL:   e.amqpURL,
		Topics:    e.topics,
		Inbox:     p.inbox,
		Orders:    cfg.orders,
		Workers:   cfg.workers,
		Seed:      cfg.seed,
		Directory: e.directory,
		Verbose:   cfg.verbose,
	}
}

// countQueued returns the number of messages in the consumers' queues. On RabbitMQ, this excludes
// messages that are delivered but not yet acked.
func (e *environment) countQueued() (total int, err error) {
	if e.local {
		return e.countUnprocessedInInbox()
	}

	const (
		durable    = true
		autoDelete = false
		exclusive  = false
		noWait     = false
	)
	err = withChannel(e.amqpURL, func(channel *amqp091.Channel) error {
		for consumer, topic := range e.topicsByConsumer() {
			name := queueName(consumer)(topic)
			queue, err := channel.QueueDeclarePassive(name, durable, autoDelete, exclusive, noWait, nil)
			if err != nil {
				return err
			}
			total += queue.Messages
		}
		return nil
	})
	return total, err
}

// remove closes the pool and deletes the schema, the queues and the exchanges. A SQLite file is
// deleted later, with the temporary directory.
func (e *environment) remove(ctx context.Context) error {
	if e.local {
		return e.db.Close()
	}

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	drop := "DROP SCHEMA IF EXISTS " + e.schema
	if e.driver == "postgres" {
		drop += " CASCADE"
	}

	_, dropErr := e.db.ExecContext(ctx, drop)

	const (
		ifUnused = false
		ifEmpty  = false
		noWait   = false
	)
	deleteErr := withChannel(e.amqpURL, func(channel *amqp091.Channel) error {
		for consumer, topic := range e.topicsByConsumer() {
			if _, err := channel.QueueDelete(queueName(consumer)(topic), ifUnused, ifEmpty, noWait); err != nil {
				return err
			}
			if err := channel.ExchangeDelete(topic, ifUnused, noWait); err != nil {
				return err
			}
		}

		return nil
	})

	closeErr := e.db.Close()
	return errors.Join(dropErr, closeErr, deleteErr)
}

// withDatabase sets the database name in a MySQL connection string.
func withDatabase(dsn, name string) (string, error) {
	cfg, err := mysql.ParseDSN(dsn)
	if err != nil {
		return "", err
	}
	cfg.DBName = name
	return cfg.FormatDSN(), nil
}

// withSearchPath sets the default schema in a Postgres connection string, which may be a URL or a
// list of key=value pairs.
func withSearchPath(dsn, schema string) string {
	address, err := url.Parse(dsn)
	isURL := err == nil && address.Scheme != ""
	if !isURL {
		return dsn + " search_path=" + schema
	}

	query := address.Query()
	query.Set("search_path", schema)
	address.RawQuery = query.Encode()
	return address.String()
}
