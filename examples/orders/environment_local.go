package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// localConnections is the pool size of each process in the default mode. It is small because all
// processes compete for SQLite's single write lock, which is not fair.
const localConnections = 2

// newLocalEnvironment creates an environment that needs no server. It uses a SQLite file, and the
// durable inbox in that file replaces the broker.
func newLocalEnvironment(ctx context.Context, cfg config, p pass) (_ *environment, err error) {
	e := &environment{
		local:     true,
		driver:    "sqlite",
		dsn:       sqliteDSN(filepath.Join(cfg.directory, p.slug+".db")),
		topics:    Topics{Placed: "orders_placed", Charged: "orders_charged"},
		directory: filepath.Join(cfg.directory, p.slug),
	}

	if err := os.Mkdir(e.directory, 0o700); err != nil {
		return nil, err
	}

	e.db, err = openPool("sqlite", e.dsn, localConnections)
	if err != nil {
		return nil, err
	}

	if err := createTables(ctx, e.db, dialect.SQLite); err != nil {
		_ = e.db.Close()
		return nil, err
	}

	return e, nil
}

// countUnprocessedInInbox returns the number of messages in the durable inbox that are not yet processed.
func (e *environment) countUnprocessedInInbox() (total int, err error) {
	err = e.db.Get(&total, `SELECT count(*) FROM inbox_stored WHERE state IN ('accepted', 'leased')`)
	return total, err
}

// inboxPublisher returns a publisher that writes to the consumers' durable inboxes.
func (s stack) inboxPublisher() (message.Publisher, error) {
	return inboxstore.NewPublisher(s.inbox, inboxstore.PublisherConfig{
		Own: true,
		Consumers: map[string][]string{
			s.topics.Placed:  {billing},
			s.topics.Charged: {shipping},
		},
	})
}

// inboxSubscriber returns a subscriber for the consumer's durable inbox. Its lease is short, so
// that another process soon takes over the messages of a killed one.
func (s stack) inboxSubscriber(consumer string, workers int, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	return inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{
		Consumer: consumer,
		Workers:  workers,
		Batch:    20,
		Poll:     50 * time.Millisecond,
		Lease:    forwarderConfig().Lease,
		MinRetry: 10 * time.Millisecond,
		Logger:   logger,
	})
}
