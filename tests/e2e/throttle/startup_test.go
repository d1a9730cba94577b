package throttle

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestB18_InvalidConfigIsRefused(t *testing.T) {
	s := newPlainSite(t, dialect.SQLite)
	for want, cfg := range map[string]throttle.Config{
		"Config.Consumer":            {},
		"Config.Workers is -1":       {Workers: -1},
		"Config.Total.Running is -1": {Total: throttle.Rule{Running: -1}},
		"Config.Total.Starts is -1":  {Total: throttle.Rule{Starts: -1}},
		"Config.Total.Starts is 0":   {Total: throttle.Rule{Per: time.Minute}},
		"Config.Total.Burst is -1":   {Total: throttle.Rule{Starts: 1, Burst: -1}},
		"Config.Total.Per is 60ns":   {Total: throttle.Rule{Starts: 1, Per: 60}},
		"Config.Total.Per is 9000h":  {Total: throttle.Rule{Starts: 1, Per: 9000 * time.Hour}},
		"Per or Burst is set":        {Total: throttle.Rule{Burst: 1}},
	} {
		_, err := throttle.NewSubscriber(s.inbox, cfg)
		require.ErrorContains(t, err, want)
	}

	_, err := throttle.NewSubscriber(nil, throttle.Config{Consumer: consumer})
	require.ErrorContains(t, err, "store is nil")

	_, err = s.subscriber(s.inbox, oneAtATime).Subscribe(t.Context(), consumer)
	require.ErrorContains(t, err, "router.New")
}

// startupError returns the error of a router with the handlers of add.
func (s *site) startupError(add func(*router.Router, message.Subscriber)) error {
	r, err := router.New(router.Config{Inbox: s.inbox}, s.log)
	require.NoError(s.t, err)
	add(r, s.subscriber(s.inbox, oneAtATime))
	ctx, cancel := context.WithTimeout(s.t.Context(), fixture.Timeout)
	defer cancel()
	return r.Run(ctx)
}

func TestB18_MissingTablesNameTheCommand(t *testing.T) {
	for _, d := range []dialect.Dialect{dialect.SQLite, dialect.Postgres, dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			s := newPlainSite(t, d)
			require.ErrorContains(t, s.startupError(func(r *router.Router, sub message.Subscriber) {
				r.AddConsumerHandler(consumer, consumer, sub, s.record)
			}), "watermill-inbox migrate throttle")
		})
	}
}

// hide wraps a subscriber so that the router cannot inspect it.
func hide(sub message.Subscriber) message.Subscriber { return fake.SubscriberFunc(sub.Subscribe) }

func TestB18_SettingsThatBreakLimitsFailAtStartup(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	s.accept(envelopes("a", "", "a", 1))

	id := func(msg *message.Message) string { return msg.UUID }
	for want, cfg := range map[string]router.SubscriberConfig{
		"Retry.Tries is 2":        {Retry: router.Retry{Tries: 2}},
		"cannot use Batch":        {Batch: 2},
		"requires an inbox":       {EnableInbox: router.Off},
		`Consumer is "other"`:     {Consumer: "other"},
		"Config.Accepted.Lease":   {Mode: router.Leased, Lease: time.Hour},
		"MessageID and":           {MessageID: id},
		"OrderingKey and Ordered": {OrderingKey: id},
	} {
		require.ErrorContains(t, s.startupError(func(r *router.Router, sub message.Subscriber) {
			r.AddConsumerHandler(consumer, consumer, router.Configure(hide(router.Configure(sub, router.SubscriberConfig{})), cfg), s.record)
		}), want)
	}

	require.ErrorContains(t, s.startupError(func(r *router.Router, sub message.Subscriber) {
		r.AddConsumerHandler(consumer, consumer, router.Parallel(sub, 2), s.record)
	}), "cannot use Parallel")
	require.ErrorContains(t, s.startupError(func(r *router.Router, _ message.Subscriber) {
		r.AddConsumerHandler(consumer, consumer, s.subscriber(s.newInbox(), oneAtATime), s.record)
	}), "different units of work")
	require.Equal(t, 1, s.count("shop_stored WHERE attempt = 0"))

	require.ErrorContains(t, s.startupError(func(r *router.Router, sub message.Subscriber) {
		r.AddConsumerHandler("send", consumer, sub, s.record)
		r.AddConsumerHandler(consumer, "orders", fake.NewQueue(1, 1), s.record)
	}), "only one handler")
}

func TestB18_LimitsHoldBehindAWrapperAndAServiceName(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	h := routertest.New(t, router.Config{Inbox: s.inbox, Service: "shop", Retry: router.Retry{Tries: 5}})
	h.Router.AddConsumerHandler(consumer, "any", hide(s.subscriber(s.inbox, throttle.Config{Total: throttle.Rule{Starts: 1}})), func(msg *message.Message) error {
		return cmp.Or(s.record(msg), fixture.ErrPlanned)
	})
	s.accept(envelopes("a", "", "a", 5))
	require.ErrorIs(t, h.Advance(time.Second), fixture.ErrPlanned)
	require.Equal(t, []string{"a0", "a1"}, s.started())
}

func TestB18_TimeoutIsNotAMissingMigration(t *testing.T) {
	s := newSite(t, dialect.Postgres)
	tx, err := s.db.Begin()
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()

	_, err = tx.Exec("LOCK TABLE " + s.dialect.Names().Version)
	require.NoError(t, err)
	s.db.SetMaxOpenConns(2) // the router gets the connection with the timeout
	s.exec("SET statement_timeout = '1s'")

	err = s.startupError(func(r *router.Router, sub message.Subscriber) {
		r.AddConsumerHandler(consumer, consumer, sub, s.record)
	})
	require.Error(t, err)
	require.NotRegexp(t, "migrate|grant", err.Error())
}
