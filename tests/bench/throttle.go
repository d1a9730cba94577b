package main

import (
	"slices"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// throttleCases measure how much of a limit three replicas use, and how many statements they need.
func throttleCases() []benchmark {
	total := func(rule throttle.Rule) throttle.Config { return throttle.Config{Consumer: consumer, Total: rule} }
	return []benchmark{
		throttled{cfg: total(throttle.Rule{Starts: 20}), tenants: 10, ideal: 20}.
			benchmark("T1", "limit of 20 starts a second", atLeast(0.95), atMost(16)),
		throttled{cfg: total(throttle.Rule{Starts: 200}), tenants: 10, ideal: 200}.
			benchmark("T2", "limit of 200 starts a second", atLeast(0.95), atMost(8)),
		throttled{cfg: total(throttle.Rule{Running: 10}), tenants: 10, ideal: 50, handling: 200 * time.Millisecond}.
			benchmark("T3", "limit of 10 running handlers of 200 ms", atLeast(0.85), target{}),
	}
}

// throttled is a throttled consumer with a backlog.
type throttled struct {
	cfg      throttle.Config
	tenants  int
	ideal    int // starts a second
	handling time.Duration
}

func (c throttled) benchmark(id, what string, share, statements target) benchmark {
	return benchmark{name: id + " " + what, open: c.sides, lines: []line{
		{id, what + ", 3 replicas / the ideal rate", "starts/s", "ours", "ideal", share},
		{id, "…: statements per message", "statements", "statements", "", statements},
	}}
}

func (c throttled) sides(t *T) []side {
	db := newDatabase(t)
	require.NoError(t, migrate.Throttle(t.Context(), db.db, dialect.Postgres))
	db.tables = append(db.tables, "inbox_stored", "inbox_stored_throttles", "inbox_stored_rates")
	producer := inboxstore.New(newWork(newPool(t, db.dsn, 1)))

	var pools [3]*pgxpool.Pool
	var meters [len(pools)]*meter
	for i := range pools {
		pools[i], meters[i] = newMeteredPool(t, db.dsn)
	}

	// The margins exclude the initial burst and the end of the backlog.
	margin := t.size(c.ideal)
	n := t.size(8 * c.ideal)
	all := margin + n + margin
	return []side{func(t *T) figures {
		db.empty(t)
		c.fill(t, producer, all)

		starts := make(arrivals, all)
		for _, pool := range pools {
			defer pool.Reset()
			defer background(t, c.replica(t, pool, starts).Run)()
		}

		await := func(count int) (at time.Time, statements int) {
			for range count {
				at = receive(t, starts).at
			}
			for _, m := range meters {
				counted, _ := m.read()
				statements += counted
			}
			return at, statements
		}

		began, before := await(margin)
		ended, after := await(n)
		eventually(t, pollDepth, func() bool { return db.count(t, countEffects) >= all })
		db.requireHandled(t, all, true)

		return figures{"ours": rate(n, ended.Sub(began)), "ideal": float64(c.ideal), "statements": float64(after-before) / float64(n)}
	}}
}

func (c throttled) fill(t *T, store *inboxstore.Store, n int) {
	envelopes := make([]inboxstore.Envelope, n)
	for i := range envelopes {
		envelopes[i] = inboxstore.Envelope{Consumer: consumer,
			Tenant: strconv.Itoa(i % c.tenants), Message: message.NewMessage(watermill.NewULID(), payload)}
	}

	for chunk := range slices.Chunk(envelopes, 1000) {
		_, err := store.AcceptOwn(t.Context(), chunk...)
		require.NoError(t, err)
	}
}

func (c throttled) replica(t *T, pool *pgxpool.Pool, starts arrivals) *router.Router {
	store := inboxstore.New(newWork(pool))
	r, err := router.New(router.Config{Inbox: store}, watermill.NopLogger{})
	require.NoError(t, err)
	subscriber, err := throttle.NewSubscriber(store, c.cfg)
	require.NoError(t, err)

	r.AddConsumerHandler(consumer, consumer, subscriber, func(msg *message.Message) error {
		starts.record(msg.UUID)
		time.Sleep(c.handling)
		return pgxEffect(msg.Context(), msg.UUID)
	})

	return r
}
