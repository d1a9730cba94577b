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
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// knownFlight is a subscriber that reports its limit of in-flight messages, like rabbitmq.Subscriber.
type knownFlight struct {
	message.Subscriber
	n int
}

func (k knownFlight) InFlight() int { return k.n }
func (k knownFlight) InOrder() bool { return k.n == 1 }

// called is a subscriber that reports the name of one of Watermill's subscribers.
type called struct {
	message.Subscriber
	name string
}

func (c called) String() string             { return c.name }
func (c called) Unwrap() message.Subscriber { return transport.NamedSubscriber(c.name) }

// The router detects the in-flight limit of a subscriber that is not wrapped in Configure or Parallel.
func TestStartSaysThatMessagesOfABareSubscriberCouldShare(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("could", "in", knownFlight{b.subscriber(), 16}, nothing)
	b.AddConsumerHandler("one by one", "in", knownFlight{b.subscriber(), 1}, nothing)
	stop := testutil.Run(t, b)
	stop()
	require.Equal(t, 1, b.log.Count("debug", "Messages could share transactions", "consumers=could"), b.log)
	require.False(t, b.log.Has("debug", "could share", "one by one"), b.log)
	require.False(t, b.log.Has("info", "could share"), b.log)
}

// If a subscription is known to have too few messages in flight to fill a batch, startup logs a warning with the fix.
func TestStartSaysThatTooFewMessagesAreInFlight(t *testing.T) {
	const warning = "WARNING: fewer messages are in flight than are to share a transaction"
	b := newBench(t)
	amqp := called{b.subscriber(), "amqp.Subscriber"}
	sql := called{b.subscriber(), "sql.Subscriber"}
	ordinary := map[string]message.Subscriber{
		"amqp": amqp, "few amqp": router.Parallel(amqp, 16), "enough amqp": router.Parallel(amqp, 100),
		"rabbitmq": knownFlight{b.subscriber(), 16}, "enough": knownFlight{b.subscriber(), 100},
		"wrapped": wrapped{knownFlight{b.subscriber(), 16}},
		"sql":     router.Parallel(sql, 400), "unknown": b.subscriber(), "many unknown": router.Parallel(b.subscriber(), 2),
	}

	for name, subscriber := range ordinary {
		b.AddConsumerHandler(name, "in", router.Configure(subscriber, router.SubscriberConfig{Batch: 100}), nothing)
	}

	b.AddConsumerHandler("no batch", "in", amqp, nothing)
	batch := func(context.Context, []*message.Message) ([]*message.Message, error) { return nil, nil }
	b.AddBatchHandler("batches", "in", amqp, router.BatchConfig{}, batch)
	b.AddBatchHandler("large batches", "in", amqp, router.BatchConfig{MaxMessages: 1000}, batch)
	b.AddBatchHandler("enough batches", "in", knownFlight{b.subscriber(), 20}, router.BatchConfig{MaxMessages: 10}, batch)
	b.Router.Router.AddNoPublisherHandler("embedded", "in", router.Configure(amqp, router.SubscriberConfig{Batch: 2}), nothing)
	stop := testutil.Run(t, b)
	stop()

	for consumer, parts := range map[string][]string{
		"amqp":          {"in_flight=1", "setting=SubscriberConfig.Batch", "messages=100", "router.Parallel(subscriber, 400)"},
		"few amqp":      {"in_flight=16", "messages=100", "router.Parallel(subscriber, 400)"},
		"rabbitmq":      {"in_flight=16", "messages=100", "router.Parallel(subscriber, 400)"},
		"wrapped":       {"in_flight=16", "InFlight of the wrapped subscriber to 400"},
		"sql":           {"in_flight=1", "messages=100", "Set SubscriberConfig.Batch to 1"},
		"batches":       {"in_flight=1", "setting=BatchConfig.MaxMessages", "messages=100", "router.Parallel(subscriber, 200)"},
		"large batches": {"in_flight=1", "messages=1000", "router.Parallel(subscriber, 2000)"},
		"embedded":      {"in_flight=1", "messages=2", "router.Parallel(subscriber, 8)"},
	} {
		require.Equal(t, 1, b.log.Count("info", append(parts, warning, "consumer="+consumer)...), "%s: %s", consumer, b.log)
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

		stop := testutil.Run(t, b)
		var atOnce func(ctx context.Context, n int) error
		atOnce = func(ctx context.Context, n int) error {
			return work.Do(uow.Detach(ctx), func(ctx context.Context) error {
				if n == 1 {
					return nil
				}
				return atOnce(ctx, n-1)
			})
		}

		for range 25 {
			for range 3 {
				require.NoError(t, atOnce(t.Context(), 16))
			}
			time.Sleep(time.Second)
		}

		stop()
		require.Equal(t, 1, b.log.Count("info", "WARNING: the database's pool closes connections that the next transactions need", "remedy=call SetMaxIdleConns(16)", "transactions began"), b.log)
	})
}

func TestStartSaysThatBatchNeedsTheInbox(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("off", "in", router.Configure(b.subscriber(), router.SubscriberConfig{Batch: 10, EnableInbox: router.Off}), nothing)
	b.AddConsumerHandler("kept", "in", router.Configure(b.subscriber(), router.SubscriberConfig{Batch: 10}), nothing)
	stop := testutil.Run(t, b)
	stop()
	require.Equal(t, 1, b.log.Count("info", "WARNING: Batch does nothing without the inbox", "consumer=off"), b.log)
	require.False(t, b.log.Has("info", "Batch does nothing", "consumer=kept"), b.log)
}
