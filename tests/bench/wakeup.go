package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// wakeUpCases measure how quickly a message reaches an idle consumer in another process.
func wakeUpCases() []benchmark {
	return []benchmark{
		{
			name: "N2 idle latency",
			lines: []line{
				{"N2", "send to handler in another process, idle, durable inbox / River", "ms", "inbox", "river", atMost(2)},
				{"N2", "send to publisher in another process, idle, forwarder / River's send to handler", "ms", "outbox", "river", atMost(2)},
			},
			open: func(t *T) []side {
				all := []*remote{newRemote(t, "inbox"), newRemote(t, "outbox"), newRemote(t, "river")}
				return []side{func(t *T) figures { return idleLatencies(t, all, 5) }}
			},
		},
		{
			name: "N2 terminated listener",
			lines: []line{
				{"N2", "durable inbox, message sent right after the listener was terminated", "ms", "inbox meanwhile", "", target{}},
				{"N2", "durable inbox, idle latency after the listener has reconnected", "ms", "inbox", "", target{"<", 20}},
				{"N2", "forwarder, message sent right after the listener was terminated", "ms", "outbox meanwhile", "", target{}},
				{"N2", "forwarder, idle latency after the listener has reconnected", "ms", "outbox", "", target{"<", 20}},
			},
			open: terminatedSides,
		},
	}
}

// remoteQueues are the queues that a child can consume.
var remoteQueues = map[string]jobQueue{"inbox": singleInbox, "outbox": forwardedOutbox{}, "river": tunedRiver}

// remote is a queue whose consumer runs in a child process, in a database of its own.
type remote struct {
	name  string
	db    database
	child *child
	send  func(ids ...string) error
	sent  int
}

func newRemote(t *T, name string) *remote {
	r := &remote{name: name}
	if name == "river" {
		r.db = newRiverDatabase(t)
	} else {
		r.db = newDatabase(t)
	}

	var err error
	r.send, err = remoteQueues[name].sender(t.Context(), newPool(t, r.db.dsn, connections))
	require.NoError(t, err)

	r.child = startChild(t, childJob{Consume: r.db.dsn, Stored: name, Times: true})
	t.Cleanup(func() {
		r.child.stop()
		remoteQueues[name].requireDone(t, r.db, r.sent)
	})

	r.latency(t) // waits until the child is running
	return r
}

// latency sends a message and returns the milliseconds from before its transaction to the start of its handler.
func (r *remote) latency(t *T) float64 {
	began := time.Now()
	require.NoError(t, r.send(watermill.NewULID()))
	r.sent++
	return milliseconds(time.Unix(0, int64(r.child.number())).Sub(began))
}

// idleLatencies returns the median of n latencies for each remote. The remotes take turns, so they share the pauses.
// Each remote is idle for longer than its poll interval of one second, and for a random time.
func idleLatencies(t *T, all []*remote, n int) figures {
	pause := time.Second / time.Duration(len(all))
	if t.short {
		pause = time.Millisecond
		n = 1
	}

	took := map[string][]float64{}
	for range n {
		for _, r := range all {
			time.Sleep(pause + rand.N(pause/4))
			took[r.name] = append(took[r.name], r.latency(t))
		}
	}

	found := figures{}
	for name, values := range took {
		found[name] = spread(values).Median
	}

	return found
}

func terminatedSides(t *T) []side {
	all := []*remote{newRemote(t, "inbox"), newRemote(t, "outbox")}
	return []side{func(t *T) figures {
		meanwhile := figures{}
		terminated := map[*remote]int{}
		for _, r := range all {
			terminated[r] = r.db.awaitListener(t, 0)
			r.db.exec(t, `SELECT pg_terminate_backend($1)`, terminated[r])
			meanwhile[r.name] = r.latency(t)
		}

		for _, r := range all {
			r.db.awaitListener(t, terminated[r])
		}

		found := idleLatencies(t, all, 3)
		for name, value := range meanwhile {
			found[name+" meanwhile"] = value
		}

		return found
	}}
}

// awaitListener waits for a listening session other than the given one, and returns its process ID.
func (d database) awaitListener(t *T, except int) (pid int) {
	deadline := time.Now().Add(30 * time.Second)
	eventually(t, 10*time.Millisecond, func() bool {
		require.True(t, time.Now().Before(deadline), "no session is listening for notifications")
		require.NoError(t, d.db.QueryRowContext(t.Context(), `
			SELECT coalesce(max(pid), 0) FROM pg_stat_activity
			WHERE datname = current_database() AND query ILIKE 'LISTEN%' AND pid <> $1`, except).Scan(&pid))
		return pid != 0
	})

	return pid
}

// forwardedOutbox is the outbox as a jobQueue. Its handler is the publisher of a forwarder with the default settings.
type forwardedOutbox struct{}

func (forwardedOutbox) sender(ctx context.Context, pool *pgxpool.Pool) (func(...string) error, error) {
	work := newWork(pool)
	publisher := outboxstore.New(work).Publisher()
	return func(ids ...string) error {
		return work.Do(ctx, func(ctx context.Context) error {
			messages := make([]*message.Message, len(ids))
			for i, id := range ids {
				messages[i] = message.NewMessageWithContext(ctx, id, payload)
			}
			return publisher.Publish("topic", messages...)
		})
	}, nil
}

func (forwardedOutbox) consume(ctx context.Context, pool *pgxpool.Pool, started func()) error {
	f, err := outboxstore.NewForwarder(outboxstore.New(newWork(pool)), counting{distant(0), started}, outboxstore.ForwarderConfig{})
	if err != nil {
		return err
	}
	return f.Run(ctx)
}

func (forwardedOutbox) requireDone(t *T, db database, n int) {
	(&outbox{database: db}).requireForwarded(t, n)
}
