package router_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D4: New reports all validation errors together, each with the field and the fix.
func TestD4_EveryFaultAtOnce(t *testing.T) {
	other := testdb.New(t).Work
	b := prepareBench(t, func(c *router.Config) {
		c.Inbox = inboxstore.New(other)
		c.Outbox = nil
		c.EnableInbox = router.Switch(7)
		c.EnableOutbox = router.On
		c.DeadLetter.Topic = "dead"
		c.Retry = router.Retry{Tries: -1, Horizon: 48 * time.Hour}
		c.CloseTimeout = -time.Second
		c.Retention = router.Retention{Processed: 24 * time.Hour, Chunk: -5}
	})

	_, err := router.New(b.cfg, nil)
	for _, want := range []string{
		"EnableInbox must be router.Auto, router.On or router.Off, got 7",
		"Inbox and UnitOfWork use different units of work",
		"EnableOutbox is on, but Outbox is nil",
		"Publisher is set, but Outbox is nil",
		"DeadLetter.Topic and DeadLetter.Publisher must be set together",
		"Retry.Tries must not be negative, got -1; use 0 for the default",
		"router: CloseTimeout must not be negative, got -1s",
		"Retention.Chunk must not be negative, got -5",
		"Retention.Processed (24h0m0s) must be longer than Retry.Horizon (48h0m0s)",
	} {
		require.ErrorContains(t, err, want)
	}
}

func TestA14_RetentionMustExceedTheHorizon(t *testing.T) {
	b := prepareBench(t, func(c *router.Config) {
		c.Retry.Horizon = 48 * time.Hour
		c.Retention.Processed = 48 * time.Hour
	})

	_, err := router.New(b.cfg, nil)

	require.ErrorContains(t, err, "must be longer than Retry.Horizon")
}

func TestD4_NilDatabaseAndUnknownDialect(t *testing.T) {
	t.Run("nil database and unknown dialect", func(t *testing.T) {
		work := uow.New(uow.SQLX(nil), dialect.Dialect{})
		cfg := router.Config{UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outboxstore.New(work)}

		_, err := router.New(cfg, nil)

		require.ErrorContains(t, err, "the database is nil; pass an open *sqlx.DB")
		require.ErrorContains(t, err, "unknown dialect")
	})

	t.Run("nil stores", func(t *testing.T) {
		cfg := router.Config{
			UnitOfWork: testdb.New(t).Work,
			Inbox:      (*inboxstore.Store)(nil),
			Outbox:     (*outboxstore.Store)(nil),
		}

		_, err := router.New(cfg, nil)

		require.ErrorContains(t, err, "inboxstore: the store is nil")
		require.ErrorContains(t, err, "outboxstore: the store is nil")
	})

	t.Run("empty configuration", func(t *testing.T) {
		_, err := router.New(router.Config{}, nil)

		require.ErrorContains(t, err, "router: UnitOfWork is nil")
		require.ErrorContains(t, err, "no database; pass uow.SQL(db) or uow.SQLX(db)")
	})
}

// D4: UnitOfWork defaults to the unit of work of the stores. A missing or conflicting unit of work is an error.
func TestD4_UnitOfWorkOfTheStores(t *testing.T) {
	work := testdb.New(t).Work
	other := testdb.New(t).Work
	for name, c := range map[string]struct {
		cfg  router.Config
		want string // the error, or "" if the configuration is valid
	}{
		"of the inbox":  {cfg: router.Config{Inbox: inboxstore.New(work)}},
		"of the outbox": {cfg: router.Config{Outbox: outboxstore.New(work)}},
		"of both":       {cfg: router.Config{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work)}},
		"by itself":     {cfg: router.Config{UnitOfWork: work}},
		"of a nil inbox": {
			cfg:  router.Config{Inbox: (*inboxstore.Store)(nil), Outbox: outboxstore.New(work)},
			want: "inboxstore: the store is nil; pass inboxstore.New(work)",
		},
		"of a nil outbox": {
			cfg:  router.Config{Outbox: (*outboxstore.Store)(nil)},
			want: "outboxstore: the store is nil; pass outboxstore.New(work)",
		},
		"nil": {
			cfg:  router.Config{Inbox: inboxstore.New(nil)},
			want: "uow: no database; pass uow.SQL(db) or uow.SQLX(db) to uow.New, or pgxuow.Pool(pool) for native pgx",
		},
		"two": {
			cfg:  router.Config{Inbox: inboxstore.New(work), Outbox: outboxstore.New(other)},
			want: "router: Outbox and Inbox use different units of work; use the same unit of work for both",
		},
		"a third one": {
			cfg:  router.Config{UnitOfWork: other, Outbox: outboxstore.New(work)},
			want: "router: Outbox and UnitOfWork use different units of work; use the same unit of work for both",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := router.New(c.cfg, nil)
			if c.want != "" {
				require.EqualError(t, err, c.want)
				return
			}
			require.NoError(t, err)
			require.NoError(t, r.Close())
		})
	}
}

// A14, A10: startup reports all handler settings that would fail or lose the first message.
func TestA14_A10_StartChecks(t *testing.T) {
	b := newBench(t, withoutOutbox)
	named := func(sub message.Subscriber) message.Subscriber {
		return router.Configure(sub, router.SubscriberConfig{Consumer: "same"})
	}
	b.AddConsumerHandler("one", "in", named(b.subscriber()), doNothing)
	b.AddConsumerHandler("two", "in", named(b.subscriber()), doNothing)
	b.AddHandler("three", "in", b.subscriber(), "out", b.broker, message.PassthroughHandler)
	invalid := router.SubscriberConfig{EnableOutbox: router.On, EnableInbox: 9}
	b.AddConsumerHandler("four", "in", router.Configure(b.subscriber(), invalid), doNothing)
	long := router.SubscriberConfig{Consumer: strings.Repeat("x", inbox.MaxID+1)}
	b.AddConsumerHandler("five", "in", router.Configure(b.subscriber(), long), doNothing)

	err := b.Run(t.Context())
	for _, want := range []string{
		`handlers "one" and "two" share the consumer name "same"`,
		`handler "three" has a publisher and an inbox but no outbox`,
		`handler "four": EnableOutbox is on, but Config.Outbox is nil`,
		"SubscriberConfig.EnableInbox of handler four must be router.Auto, router.On or router.Off, got 9",
		`handler "five": the consumer name has 256 bytes, at most 255 are allowed`,
	} {
		require.ErrorContains(t, err, want)
	}
}

// A14: with EnableAccepted off, a consumer name that is too long for the inbox does not prevent startup, so other
// handlers can run.
func TestA14_ConsumerNameThatIsTooLong(t *testing.T) {
	b := newBench(t)
	cfg := router.SubscriberConfig{Consumer: strings.Repeat("x", inbox.MaxID+1), EnableAccepted: router.Off}
	b.AddConsumerHandler("long", "in", router.Configure(b.subscriber(), cfg), doNothing)

	b.requireStartup(t)
}

func TestA14_SharedConsumerOnTheEmbeddedRouter(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"one", "two"} {
		sub := router.Configure(b.subscriber(), router.SubscriberConfig{Consumer: "same"})
		b.Router.Router.AddNoPublisherHandler(name, "in", sub, doNothing)
	}

	require.ErrorContains(t, b.Run(t.Context()), `the consumer name "same" of topic "in" is already used`)
}

// A10: startup cannot check the publisher of a handler on the embedded router. The delivery fails when that
// handler returns a message, so nothing is lost.
func TestA10_OutputWithoutOutboxIsRefused(t *testing.T) {
	b := newBench(t, withoutOutbox, func(c *router.Config) { c.AcceptWarnings = []string{"publish_topic_without_outbox"} })
	b.Router.Router.AddHandler("h", "in", b.subscriber(), "out", b.broker, message.PassthroughHandler)

	stop := testutil.Run(t, b)
	b.publish(t, "in", "1")
	// Alerts match this text.
	b.awaitLog(t, "error", "router: the handler returned messages, but no outbox is in force for it")

	require.ErrorIs(t, middleware.ErrOutputWithoutOutbox, router.ErrOutputWithoutOutbox, "programs compare either")

	stop()
	require.False(t, b.handled(t, "h", "1"))
}

// A13: Auto depends on the transport, and explicit settings override it. Turning the inbox off for a broker logs a
// warning.
func TestA13_Detection(t *testing.T) {
	for name, c := range map[string]struct {
		external           bool          // the GoChannel is wrapped, so that it counts as a broker
		router, subscriber router.Switch // EnableInbox
		deduped, warning   bool
	}{
		"GoChannel, auto":           {deduped: false},
		"GoChannel, on":             {router: router.On, deduped: true},
		"GoChannel, on per sub":     {router: router.Off, subscriber: router.On, deduped: true},
		"broker, auto":              {external: true, deduped: true},
		"broker, off":               {external: true, router: router.Off, warning: true},
		"broker, off per sub":       {external: true, subscriber: router.Off, warning: true},
		"broker, on over off":       {external: true, router: router.Off, subscriber: router.On, deduped: true},
		"GoChannel, off, no caveat": {router: router.Off},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, withoutOutbox, func(cfg *router.Config) { cfg.EnableInbox = c.router })
			var sub message.Subscriber = b.broker
			if c.external {
				sub = b.subscriber()
			}

			seen := make(chan string, 3)
			sub = router.Configure(sub, router.SubscriberConfig{EnableInbox: c.subscriber})
			b.AddConsumerHandler("h", "in", sub, sendIDTo(seen))

			stop := testutil.Run(t, b)
			for _, id := range []string{"twice", "twice", "last"} {
				msg := message.NewMessage(id, nil)
				require.NoError(t, b.broker.Publish("in", msg))
			}

			want := map[string]int{"twice": 2, "last": 1}
			if c.deduped {
				want["twice"] = 1
			}

			got := map[string]int{}
			for range want["twice"] + want["last"] {
				got[testutil.Receive(t, "a handled message", seen)]++
			}

			stop() // waits for running handlers, including any duplicate

			for len(seen) > 0 {
				got[<-seen]++
			}

			require.Equal(t, want, got)
			require.Equal(t, c.warning, b.log.Has("error", "the inbox is off for a transport that can redeliver"))
		})
	}
}
