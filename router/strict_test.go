package router_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// strict turns Config.Strict on, and accepts the given warnings.
func strict(accepted ...string) func(*router.Config) {
	return func(c *router.Config) {
		c.Strict = true
		c.AcceptWarnings = accepted
	}
}

// unconfirmedRoute causes a warning about the whole router.
func unconfirmedRoute(c *router.Config) {
	c.Routes = []router.Route{routeTo(&amqp.Publisher{}, "unused")}
}

var (
	ignoredPauses = router.SubscriberConfig{EnableAccepted: router.Off, Retry: router.Retry{Pauses: []time.Duration{time.Minute}}}
	withoutInbox  = router.SubscriberConfig{EnableInbox: router.Off}
)

// newSQLiteInbox returns an inbox in a new SQLite database, and the setting that makes a bench use it.
func newSQLiteInbox(t *testing.T) (*sql.DB, *inboxstore.Store, func(*router.Config)) {
	const options = "?_txlock=immediate&_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)"
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	work := uow.New(uow.SQL(db), dialect.SQLite)
	store := inboxstore.New(work)
	return db, store, func(c *router.Config) {
		c.Outbox = outboxstore.New(work)
		c.UnitOfWork = work
		c.Inbox = store
		c.Accepted.Poll = 10 * time.Millisecond
	}
}

// failedStartup returns the error of a router that must not start.
func (b *bench) failedStartup(t *testing.T) error {
	ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
	defer cancel()
	err := b.Run(ctx)
	require.NoError(t, ctx.Err(), "the router started")

	require.Error(t, err)
	return err
}

func TestA27_StartupReturnsAllProblemsBeforeAnyMessageMoves(t *testing.T) {
	for range 10 { // Watermill starts the handlers in random order
		publisher := &fake.Publisher{}
		b := newBench(t, unconfirmedRoute, func(c *router.Config) {
			c.Service = "shop"
			c.Publisher = publisher
		})

		require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
			return b.outbox.Publisher().Publish("out", message.NewMessageWithContext(ctx, "out", nil))
		}))

		msg := message.NewMessage("in", nil)
		b.AddConsumerHandler("safe", "a", fake.Prefetched(msg), func(*message.Message) error {
			t.Error("a handler ran")
			return nil
		})
		b.AddConsumerHandler("own", "b", router.Configure(b.subscriber(), ignoredPauses), doNothing)
		subscriber := router.Configure(b.subscriber(), ignoredPauses)
		b.Router.Router.AddNoPublisherHandler("embedded", "c", subscriber, doNothing)

		err := b.failedStartup(t)
		for _, part := range []string{
			"rejects watermill_amqp_no_confirms",
			`Found: consumer="shop/own"`,
			`Found: consumer="shop/embedded"`,
			"Consequence: EnableAccepted is off",
			"Fix: Turn EnableAccepted on",
			`AcceptWarnings: []string{"retry_pauses_ignored"}`,
		} {
			require.ErrorContains(t, err, part)
		}

		testutil.Receive(t, "the message's nack", msg.Nacked())
		require.Zero(t, publisher.Count())
	}
}

func TestA27_RouterWithoutHandlersIsRejected(t *testing.T) {
	b := newBench(t, unconfirmedRoute)
	require.ErrorContains(t, b.failedStartup(t), "watermill_amqp_no_confirms")
}

func TestA27_InvalidSettingDoesNotHideTheRejections(t *testing.T) {
	b := newBench(t, unconfirmedRoute)
	b.AddConsumerHandler("billing", "a", b.subscriber(), nil)
	b.AddConsumerHandler("shipping", "a", router.Configure(b.subscriber(), ignoredPauses), doNothing)
	b.AddHandler("mail", "a", b.subscriber(), "out", nil, message.PassthroughHandler).AddMiddleware(passOn)

	err := b.failedStartup(t)
	require.ErrorContains(t, err, "has no function")
	require.ErrorContains(t, err, "middleware_misses_output")
	require.ErrorContains(t, err, "retry_pauses_ignored")
	require.ErrorContains(t, err, "watermill_amqp_no_confirms")
}

func TestA27_OnlyTheLateHandlerIsRejected(t *testing.T) {
	b := newBench(t)
	handled := make(chan string, 2)
	handle := sendIDTo(handled)
	b.AddConsumerHandler("first", "a", b.subscriber(), handle)

	testutil.Run(t, b)

	unsafe := b.AddConsumerHandler("late", "b", router.Configure(b.subscriber(), ignoredPauses), handle)
	require.ErrorContains(t, b.RunHandlers(t.Context()), "retry_pauses_ignored")

	testutil.Receive(t, "the handler to stop", unsafe.Stopped())
	b.AddConsumerHandler("late", "b", b.subscriber(), handle)
	require.NoError(t, b.RunHandlers(t.Context()))

	b.publish(t, "a", "1")
	b.publish(t, "b", "2")
	require.ElementsMatch(t, []string{"1", "2"}, []string{
		testutil.Receive(t, "a handled message", handled),
		testutil.Receive(t, "a handled message", handled),
	})
}

// A GoChannel blocks Subscribe while a Publish call waits for its ack.
func TestRouterStartsWhileAGoChannelWaitsForAnAck(t *testing.T) {
	t.Parallel()

	b := newBench(t)
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
	subscribed := 0
	b.AddSubscriberDecorators(func(s message.Subscriber) (message.Subscriber, error) {
		subscribed++
		if subscribed < 2 {
			return s, nil
		}
		return s, broker.Publish("a", message.NewMessage("1", nil))
	})

	b.AddConsumerHandler("first", "a", broker, doNothing)
	b.AddConsumerHandler("second", "a", broker, doNothing)

	b.requireStartup(t)
}

func TestAcceptWarnings(t *testing.T) {
	t.Run("known name", func(t *testing.T) {
		b := newBench(t, strict(" Retry_Pauses_Ignored "))
		b.AddConsumerHandler("billing", "a", router.Configure(b.subscriber(), ignoredPauses), doNothing)

		b.requireStartup(t)

		assert.True(t, b.log.Has("info", "event=retry_pauses_ignored", "accepted=true"), b.log)
		assert.False(t, b.log.Has("error"), b.log)
	})

	t.Run("unknown names", func(t *testing.T) {
		for _, name := range []string{"max_attempts", "", "connection_pool_churn"} {
			_, err := router.New(prepareBench(t, strict("inbox_off_for_broker", name)).cfg, nil)
			assert.ErrorContains(t, err, fmt.Sprintf("AcceptWarnings[1] %q is not", name))
		}
	})
}

func TestA27_UnprefixedRowsNeedAChoice(t *testing.T) {
	_, store, tables := newSQLiteInbox(t)
	require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := store.TryBegin(ctx, inbox.Key{Consumer: "mail", MessageID: "1"})
		return err
	}))

	service := func(cfg router.SubscriberConfig, change ...func(*router.Config)) *bench {
		b := newBench(t, append(change, tables, func(c *router.Config) {
			c.Service = "shop"
			c.Publisher = nil
		})...)
		b.AddConsumerHandler("mail", "a", router.Configure(b.subscriber(), cfg), doNothing)
		return b
	}

	err := service(router.SubscriberConfig{}).failedStartup(t)
	require.ErrorContains(t, err, "rejects consumer_possibly_renamed")
	require.ErrorContains(t, err, `router.SubscriberConfig{Consumer: "mail"}`)
	require.ErrorContains(t, err, "NewService")

	service(router.SubscriberConfig{Consumer: "mail"}, strict()).requireStartup(t)
	service(router.SubscriberConfig{}, strict(), func(c *router.Config) { c.NewService = true }).requireStartup(t)
}

// awaitDeadRows waits until exactly n messages are dead, and returns their payloads and errors.
func awaitDeadRows(t *testing.T, db *sql.DB, n int) (payloads, causes []string) {
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		payloads = nil
		causes = nil
		rows, err := db.Query(`SELECT payload, last_error FROM inbox_stored WHERE state = 'dead'`)
		require.NoError(t, err)
		defer rows.Close()

		for rows.Next() {
			var payload, cause string
			require.NoError(t, rows.Scan(&payload, &cause))
			payloads = append(payloads, payload)
			causes = append(causes, cause)
		}

		require.NoError(t, rows.Err())
		require.Len(t, payloads, n)
	}, longTimeout, 10*time.Millisecond)

	return payloads, causes
}

func TestStrictHoldsAFailedMessageIfTheOrderingIsUnknown(t *testing.T) {
	b := newBench(t, strict(), func(c *router.Config) { c.Retry.Pauses = []time.Duration{time.Millisecond} })
	first := message.NewMessage("1", nil)
	second := message.NewMessage("2", nil)

	runs := 0
	stored := make(chan bool, 1)
	b.AddConsumerHandler("billing", "a", inLeasedMode(fake.Prefetched(first, second)), func(msg *message.Message) error {
		if msg.UUID == "2" {
			return nil
		}

		runs++
		if runs == 1 {
			<-second.Acked()
			return errors.New("failed")
		}

		select {
		case <-first.Acked():
			stored <- true
		default:
			stored <- false
		}

		return nil
	})

	testutil.Run(t, b)
	acked := testutil.Receive(t, "the retry", stored)
	assert.False(t, acked, "the retry came from the inbox")
	assert.Equal(t, 1, b.log.Count("error", "event=ordering_unknown", "stays unacked"), b.log)
}
