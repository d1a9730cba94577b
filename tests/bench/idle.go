package main

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// idleCases count the transactions of routers that receive no messages.
func idleCases() []benchmark {
	return []benchmark{{
		name: "N3 idle router",
		lines: []line{
			{"N3", "transactions of an idle router with the inbox and the outbox, 200 handlers", "tx/s", "many", "", atMost(5)},
			{"N3", "transactions of an idle router with the inbox and the outbox, 1 handler", "tx/s", "one", "", atMost(5)},
		},
		open: idleSides,
	}}
}

const (
	idleWindow = 5 * time.Second
	// statisticsLag is how long Postgres may take to report a session's transactions, such as those of the startup.
	statisticsLag = 11 * time.Second
)

func idleSides(t *T) []side {
	// This connection is to another database, so its own queries are not counted.
	admin, err := sql.Open("postgres", t.postgres)
	require.NoError(t, err)
	keep(t, admin, 1)

	handlers := 200
	window := idleWindow
	if t.short {
		handlers = 3
		window = 0
	}

	databases := map[string]string{"many": startIdleRouter(t, handlers), "one": startIdleRouter(t, 1)}
	count := func() figures {
		counts := figures{}
		for name, database := range databases {
			var n float64
			require.NoError(t, admin.QueryRowContext(t.Context(),
				`SELECT coalesce(sum(xact_commit + xact_rollback), 0) FROM pg_stat_database WHERE datname = $1`, database).Scan(&n))
			counts[name] = n
		}
		return counts
	}

	// short mode counts the startup, so that it needs no window
	before := figures{}
	since := time.Now()

	if !t.short {
		time.Sleep(statisticsLag - idleWindow) // the warm-up round covers the rest
	}

	return []side{func(t *T) figures {
		time.Sleep(window)
		var after figures
		eventually(t, 50*time.Millisecond, func() bool {
			after = count()
			return after["many"] > 0 && after["one"] > 0
		})

		found := figures{}
		for name := range after {
			found[name] = (after[name] - before[name]) / time.Since(since).Seconds()
		}

		before = after
		since = time.Now()
		return found
	}}
}

// startIdleRouter runs a router until the case ends, and returns the name of its database.
func startIdleRouter(t *T, handlers int) (name string) {
	db := newDatabase(t)
	require.NoError(t, db.db.QueryRowContext(t.Context(), `SELECT current_database()`).Scan(&name))
	db.db.SetMaxIdleConns(0) // a session reports its transactions when it ends
	work := newWork(newPool(t, db.dsn, connections))
	store := inboxstore.New(work)
	r, err := router.New(router.Config{Inbox: store, Outbox: outboxstore.New(work), Publisher: distant(0)}, watermill.NopLogger{})
	require.NoError(t, err)

	for i := range handlers {
		r.AddConsumerHandler(fmt.Sprint(consumer, i), fmt.Sprint("topic", i), silent{}, func(msg *message.Message) error {
			return pgxEffect(msg.Context(), msg.UUID)
		})
	}

	t.Cleanup(background(t, r.Run))
	receive(t, r.Running())

	t.Cleanup(func() {
		// A router that has stopped looking for messages must not appear cheap.
		db.db.SetMaxIdleConns(1)
		for i := range handlers {
			require.NoError(t, accept(t.Context(), store, fmt.Sprint(consumer, i), watermill.NewULID()))
		}
		eventually(t, 10*time.Millisecond, func() bool { return db.count(t, countEffects) >= handlers })
		db.requireEffects(t, handlers)
	})

	return name
}

// silent is the subscriber of a broker that has no messages.
type silent struct{}

func (silent) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	messages := make(chan *message.Message)
	context.AfterFunc(ctx, func() { close(messages) })
	return messages, nil
}

func (silent) Close() error { return nil }
