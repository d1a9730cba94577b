package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// inFlightSubscriber is a subscriber that reports its limit of in-flight messages, like rabbitmq.Subscriber.
type inFlightSubscriber struct {
	message.Subscriber
	inFlight int
}

func (s inFlightSubscriber) InFlight() int { return s.inFlight }
func (s inFlightSubscriber) InOrder() bool { return s.inFlight == 1 }

// namedSubscriber is a subscriber that reports the name of one of Watermill's subscribers.
type namedSubscriber struct {
	message.Subscriber
	name string
}

func (c namedSubscriber) String() string             { return c.name }
func (c namedSubscriber) Unwrap() message.Subscriber { return broker.NamedSubscriber(c.name) }

// The router detects the in-flight limit of a subscriber that is not wrapped in Configure or Parallel.
func TestStartSaysThatMessagesOfABareSubscriberCouldShare(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("could", "in", inFlightSubscriber{Subscriber: b.subscriber(), inFlight: 16}, doNothing)
	b.AddConsumerHandler("one by one", "in", inFlightSubscriber{Subscriber: b.subscriber(), inFlight: 1}, doNothing)

	b.requireStartup(t)

	require.Equal(t, 1, b.log.Count("debug", "Messages could share transactions", "consumers=could"), b.log)
	require.False(t, b.log.Has("debug", "could share", "one by one"), b.log)
	require.False(t, b.log.Has("info", "could share"), b.log)
}

// If a subscription is known to have too few messages in flight to fill a batch, startup logs a warning with the fix.
func TestStartSaysThatTooFewMessagesAreInFlight(t *testing.T) {
	const warning = "WARNING: fewer messages are in flight than are to share a transaction"
	b := newBench(t, func(c *router.Config) { c.AcceptWarnings = []string{"watermill_sql_wrapped"} })
	amqp := namedSubscriber{Subscriber: b.subscriber(), name: "amqp.Subscriber"}
	sql := namedSubscriber{Subscriber: b.subscriber(), name: "sql.Subscriber"}
	subscribers := map[string]message.Subscriber{
		"amqp":         amqp,
		"few amqp":     router.Parallel(amqp, 16),
		"enough amqp":  router.Parallel(amqp, 100),
		"rabbitmq":     inFlightSubscriber{Subscriber: b.subscriber(), inFlight: 16},
		"enough":       inFlightSubscriber{Subscriber: b.subscriber(), inFlight: 100},
		"wrapped":      wrapped{inFlightSubscriber{Subscriber: b.subscriber(), inFlight: 16}},
		"sql":          router.Parallel(sql, 400),
		"unknown":      b.subscriber(),
		"many unknown": router.Parallel(b.subscriber(), 2),
	}
	for name, subscriber := range subscribers {
		b.AddConsumerHandler(name, "in", router.Configure(subscriber, router.SubscriberConfig{Batch: 100}), doNothing)
	}

	b.AddConsumerHandler("no batch", "in", amqp, doNothing)
	b.AddBatchHandler("batches", "in", amqp, router.BatchConfig{}, ignoreBatch)
	b.AddBatchHandler("large batches", "in", amqp, router.BatchConfig{MaxMessages: 1000}, ignoreBatch)
	twoBatches := inFlightSubscriber{Subscriber: b.subscriber(), inFlight: 20}
	b.AddBatchHandler("enough batches", "in", twoBatches, router.BatchConfig{MaxMessages: 10}, ignoreBatch)
	sharing := router.Configure(amqp, router.SubscriberConfig{Batch: 2})
	b.Router.Router.AddNoPublisherHandler("embedded", "in", sharing, doNothing)

	b.requireStartup(t)

	for consumer, parts := range map[string][]string{
		"amqp": {
			"in_flight=1",
			"setting=SubscriberConfig.Batch",
			"messages=100",
			"router.Parallel(subscriber, 400)",
		},
		"few amqp": {"in_flight=16", "messages=100", "router.Parallel(subscriber, 400)"},
		"rabbitmq": {"in_flight=16", "messages=100", "router.Parallel(subscriber, 400)"},
		"wrapped":  {"in_flight=16", "InFlight of the wrapped subscriber to 400"},
		"sql":      {"in_flight=1", "messages=100", "Set SubscriberConfig.Batch to 1"},
		"batches": {
			"in_flight=1",
			"setting=BatchConfig.MaxMessages",
			"messages=100",
			"router.Parallel(subscriber, 200)",
		},
		"large batches": {"in_flight=1", "messages=1000", "router.Parallel(subscriber, 2000)"},
		"embedded":      {"in_flight=1", "messages=2", "router.Parallel(subscriber, 8)"},
	} {
		warnings := b.log.Count("info", append(parts, warning, "consumer="+consumer)...)
		require.Equal(t, 1, warnings, "%s: %s", consumer, b.log)
	}

	require.Equal(t, 8, b.log.Count("info", warning), b.log)
}

// A running router warns once if the pool keeps closing and reopening connections.
func TestPoolThatClosesItsConnectionsIsWarnedOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
		db, err := sqlx.Open("sqlite", t.TempDir()+"/test.db")
		require.NoError(t, err)
		defer db.Close()

		db.SetMaxOpenConns(16)
		work := uow.New(uow.SQLX(db), dialect.SQLite)
		b := newBench(t, func(c *router.Config) {
			c.UnitOfWork = work
			c.Inbox = nil
			c.Outbox = nil
			c.Publisher = nil
		})

		// holdConnections nests n independent transactions, so that it uses n connections together.
		var holdConnections func(ctx context.Context, n int) error
		holdConnections = func(ctx context.Context, n int) error {
			return work.Do(uow.Detach(ctx), func(ctx context.Context) error {
				if n == 1 {
					return nil
				}
				return holdConnections(ctx, n-1)
			})
		}

		stop := testutil.Run(t, b)
		for range 25 {
			for range 3 {
				require.NoError(t, holdConnections(t.Context(), 16))
			}
			time.Sleep(time.Second)
		}
		stop()

		const warning = "WARNING: the database's pool closes connections that the next transactions need"
		warnings := b.log.Count("info", warning, "remedy=call SetMaxIdleConns(16)", "transactions began")
		require.Equal(t, 1, warnings, b.log)
	})
}

func TestStartSaysThatBatchNeedsTheInbox(t *testing.T) {
	b := newBench(t)
	off := router.Configure(b.subscriber(), router.SubscriberConfig{Batch: 10, EnableInbox: router.Off})
	b.AddConsumerHandler("off", "in", off, doNothing)
	b.AddConsumerHandler("kept", "in", router.Configure(b.subscriber(), router.SubscriberConfig{Batch: 10}), doNothing)

	b.requireStartup(t)

	require.Equal(t, 1, b.log.Count("info", "WARNING: Batch does nothing without the inbox", "consumer=off"), b.log)
	require.False(t, b.log.Has("info", "Batch does nothing", "consumer=kept"), b.log)
}
