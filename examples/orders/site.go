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

// site holds the database and queues of one pass that runs in child processes. With -real, these
// are a schema, topics and queues whose names are unique to the pass. Otherwise they are in a
// SQLite file; see [newLocalSite].
type site struct {
	local     bool
	driver    string
	db        *sqlx.DB
	dsn       string
	amqpURL   string
	schema    string
	topics    Topics
	directory string // directory of the fileTally counters
}

func newSite(ctx context.Context, cfg config, p pass) (_ *site, err error) {
	if !cfg.real {
		return newLocalSite(ctx, cfg, p)
	}

	name := "orders_" + strings.ToLower(rand.Text()[:12]) + "_" + p.file
	s := &site{
		driver:    "postgres",
		dsn:       withSearchPath(cfg.databaseDSN, name),
		amqpURL:   cfg.amqpURL,
		schema:    name,
		topics:    Topics{Placed: name + "_placed", Charged: name + "_charged"},
		directory: filepath.Join(cfg.directory, p.file),
	}

	if cfg.mysql {
		s.driver = "mysql"
		s.dsn, err = withDatabase(cfg.databaseDSN, name)
		if err != nil {
			return nil, fmt.Errorf("%s (%s): %w", s.driver, cfg.databaseVariable(), err)
		}
	}

	if err := os.Mkdir(s.directory, 0o700); err != nil {
		return nil, err
	}

	if err := createSchema(ctx, cfg, s.driver, name); err != nil {
		return nil, fmt.Errorf("%s (%s): %w", s.driver, cfg.databaseVariable(), err)
	}

	const connections = 2
	s.db, err = openPool(s.driver, s.dsn, connections)
	if err != nil {
		return nil, fmt.Errorf("%s (%s): %w", s.driver, cfg.databaseVariable(), err)
	}
	defer func() {
		if err != nil {
			_ = s.leave(context.WithoutCancel(ctx)) // may fail for the same reason as the setup
		}
	}()

	if err := createTables(ctx, s.db, dialects[s.driver]); err != nil {
		return nil, err
	}

	for consumer, topic := range s.queues() {
		if err := declareQueue(s.amqpURL, consumer, topic); err != nil {
			return nil, fmt.Errorf("rabbitmq (%s): %w", amqpVariable, err)
		}
	}

	return s, nil
}

// createSchema creates the schema that the site's connections use. On MySQL, a schema is a
// database.
func createSchema(ctx context.Context, cfg config, driver, name string) error {
	db, err := openPool(driver, cfg.databaseDSN, 1)
	if err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "CREATE SCHEMA "+name)
	return errors.Join(err, db.Close())
}

// queues maps each consumer to its topic.
func (s *site) queues() map[string]string {
	return map[string]string{billing: s.topics.Placed, shipping: s.topics.Charged}
}

func (s *site) assignment(cfg config, p pass) assignment {
	return assignment{
		Driver:    s.driver,
		Local:     s.local,
		DSN:       s.dsn,
		AMQPURL:   s.amqpURL,
		Topics:    s.topics,
		Inbox:     p.inbox,
		Orders:    cfg.orders,
		Workers:   cfg.workers,
		Seed:      cfg.seed,
		Directory: s.directory,
		Verbose:   cfg.verbose,
	}
}

// waiting returns the number of messages in the consumers' queues. On RabbitMQ, this excludes
// messages that are delivered but not yet acked.
func (s *site) waiting() (total int, err error) {
	if s.local {
		return s.accepted()
	}

	const (
		durable    = true
		autoDelete = false
		exclusive  = false
		noWait     = false
	)
	err = withChannel(s.amqpURL, func(channel *amqp091.Channel) error {
		for consumer, topic := range s.queues() {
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

// leave closes the pool and deletes the site's schema, queues and exchanges. A SQLite file is
// deleted later, with the temporary directory.
func (s *site) leave(ctx context.Context) error {
	if s.local {
		return s.db.Close()
	}

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	drop := "DROP SCHEMA IF EXISTS " + s.schema
	if s.driver == "postgres" {
		drop += " CASCADE"
	}

	_, dropErr := s.db.ExecContext(ctx, drop)

	const (
		ifUnused = false
		ifEmpty  = false
		noWait   = false
	)
	deleteErr := withChannel(s.amqpURL, func(channel *amqp091.Channel) error {
		for consumer, topic := range s.queues() {
			if _, err := channel.QueueDelete(queueName(consumer)(topic), ifUnused, ifEmpty, noWait); err != nil {
				return err
			}
			if err := channel.ExchangeDelete(topic, ifUnused, noWait); err != nil {
				return err
			}
		}

		return nil
	})

	closeErr := s.db.Close()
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
