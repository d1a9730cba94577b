//go:build release

package brokers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The consumer names. Billing nacks failed messages, so the broker redelivers them. Shipping retries them from the
// inbox. Careless has no inbox.
const billing, shipping, careless = "billing", "shipping", "careless"

var errPlanned = errors.New("planned")

// consume is the main function of a consumer process. It handles orders until its standard input is closed.
func consume(r run) error {
	logger := watermill.NewSlogLoggerWithLevelMapping(slog.New(slog.NewTextHandler(os.Stderr, nil)), map[slog.Level]slog.Level{slog.LevelInfo: slog.LevelDebug})
	db, err := sqlx.Open("postgres", r.DSN)
	if err != nil {
		return err
	}

	db.SetMaxIdleConns(16)
	work := uow.New(uow.SQLX(db), dialect.Postgres)
	outbox := outboxstore.New(work)
	transport := transports[r.Transport]

	publisher, err := transport.publisher(r.Address, logger)
	if err != nil {
		return err
	}

	consumers, err := router.New(router.Config{
		UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox, Publisher: publisher,
		Retry: router.Retry{Tries: 1},
		// Short leases release a killed process's messages in seconds instead of a minute.
		Forwarder: outboxstore.ForwarderConfig{Lease: 2 * time.Second, Poll: 100 * time.Millisecond, Classifier: outboxstore.ClassifierFunc(transport.classify)},
		Accepted:  inboxstore.SubscriberConfig{Lease: 2 * time.Second, Poll: 100 * time.Millisecond},
	}, logger)
	if err != nil {
		return err
	}

	// write records the message's effect. Every handler calls it first.
	write := func(msg *message.Message, consumer string) error {
		tx, err := uow.Tx[*sqlx.Tx](msg.Context())
		if err != nil {
			return err
		}

		if _, err := tx.ExecContext(msg.Context(), `INSERT INTO effects SELECT $1, $2::json #>> '{}'`, consumer, string(msg.Payload)); err != nil {
			return err
		}

		fmt.Println(consumer) // tells the parent that it may kill this process now
		if rand.IntN(10) == 0 {
			return errPlanned
		}

		return nil
	}

	subscriptions := r.subscriptions()
	for i, c := range []struct {
		cfg    router.SubscriberConfig
		handle message.NoPublishHandlerFunc
	}{
		{router.SubscriberConfig{Retry: router.Retry{MaxAttempts: 100, Pauses: []time.Duration{}}}, func(msg *message.Message) error {
			if err := write(msg, billing); err != nil {
				return err
			}
			return outbox.Publisher().Publish(r.charged(), message.NewMessageWithContext(msg.Context(), watermill.NewULID(), msg.Payload))
		}},
		{router.SubscriberConfig{Retry: router.Retry{Pauses: []time.Duration{100 * time.Millisecond}, MaxAttempts: 100, Aside: router.On}},
			func(msg *message.Message) error { return write(msg, shipping) }},
		{router.SubscriberConfig{EnableInbox: router.Off}, func(msg *message.Message) error { return write(msg, careless) }},
	} {
		s := subscriptions[i]
		subscriber, err := transport.subscribe(s, logger)
		if err != nil {
			return err
		}
		consumers.AddConsumerHandler(s.group, s.topic, transport.configure(subscriber, c.cfg), c.handle)
	}

	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()

	return errors.Join(consumers.Run(ctx), publisher.Close(), db.Close())
}
