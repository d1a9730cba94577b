package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var errNacked = errors.New("the broker did not take a message")

// consumingCases handle messages from RabbitMQ.
func consumingCases() []benchmark {
	var all []benchmark
	for _, d := range drivers {
		all = append(all, benchmark{
			name: "H2 consuming, " + d.name,
			lines: []line{
				{"H2", d.name + ", RabbitMQ, 16 concurrent, with the inbox / Watermill's router with a naive inbox middleware", "msg/s", "ours", "naive", atLeast(1)},
				{"H2", d.name + ", … / with Watermill's Deduplicator (in memory)", "msg/s", "ours", "deduplicator", target{}},
				{"H2", d.name + ", … / without an inbox", "msg/s", "ours", "plain", target{}},
				{"H2", d.name + ", …, with SubscriberConfig.Batch at 16 / without an inbox", "msg/s", "shared by 16", "plain", target{}},
				{"H2", d.name + ", …, with SubscriberConfig.Batch at 100 / without an inbox", "msg/s", "shared by 100", "plain", atLeast(1.8)},
				{"H2", d.name + ", …, with SubscriberConfig.Batch at 100 / without Batch", "msg/s", "shared by 100", "ours", target{}},
			},
			open: func(t *T) []side { return consumingSides(t, d) },
		})
	}

	return append(all, benchmark{
		name: "H3 the README's program",
		lines: []line{
			{"H3", "lib/pq, Parallel(16) with the inbox / Watermill's documented setup without an inbox", "msg/s", "ours", "documented", atLeast(2.5)},
			{"H3", "lib/pq, … with SetMaxIdleConns(16) / with the default of 2 idle connections", "msg/s", "ours", "two idle", target{}},
		},
		open: documentedSides,
	})
}

// consuming holds the queue and the database of a router benchmark.
type consuming struct {
	queue *queue
	db    database
	a     access
	// published is closed when all events from the handlers are published. It is nil if the handlers return no events.
	published <-chan struct{}
}

func openConsuming(t *T, d driver) *consuming {
	c := &consuming{queue: newQueue(t), db: d.database(t)}
	c.a = d.open(t, c.db.dsn, workers)
	return c
}

// runnable is the library's router or Watermill's.
type runnable interface {
	AddMiddleware(m ...message.HandlerMiddleware)
	Run(ctx context.Context) error
}

// measure runs a router on n messages and returns messages per second. It measures from the first delivery to the last
// commit or published event, which excludes subscription setup.
func (c *consuming) measure(t *T, n int, inbox bool, open func(t *T) runnable) float64 {
	return c.measureIDs(t, newIDs(n), inbox, open)
}

// measureIDs is like measure, for messages with the given IDs.
func (c *consuming) measureIDs(t *T, ids []string, inbox bool, open func(t *T) runnable) float64 {
	n := len(ids)
	c.db.empty(t)
	c.queue.empty(t)
	c.queue.fill(t, ids)
	r := open(t)
	var first sync.Once
	var began, ended time.Time
	var handled atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			first.Do(func() { began = time.Now() })
			produced, err := next(msg)
			if err == nil && handled.Add(1) == int64(n) {
				if c.published != nil {
					select {
					case <-c.published:
					case <-ctx.Done():
					}
				}

				ended = time.Now()
				cancel()
			}

			return produced, err
		}
	})

	require.NoError(t, r.Run(ctx))
	require.NoError(t, t.Context().Err())
	require.EqualValues(t, n, handled.Load(), "messages handled")
	require.Zero(t, c.queue.depth(t), "messages left")
	c.db.requireHandled(t, n, inbox)

	return rate(n, ended.Sub(began))
}

func consumingSides(t *T, d driver) []side {
	c := openConsuming(t, d)
	n := t.size(4000)

	deduplicator := func(t *T) message.HandlerMiddleware {
		known, err := wm.NewMapExpiringKeyRepository(time.Hour)
		require.NoError(t, err)
		return (&wm.Deduplicator{
			KeyFactory: func(msg *message.Message) (string, error) { return msg.UUID, nil }, Repository: known, Timeout: time.Second,
		}).Middleware
	}

	return []side{
		func(t *T) figures { return figures{"ours": c.measure(t, n, true, c.ours)} },
		func(t *T) figures { return figures{"shared by 16": c.measure(t, n, true, c.shared(16))} },
		func(t *T) figures { return figures{"shared by 100": c.measure(t, n, true, c.shared(100))} },
		func(t *T) figures { return figures{"plain": c.measure(t, n, false, c.stock(workers, 100, nil))} },
		func(t *T) figures {
			return figures{"naive": c.measure(t, n, true, c.stock(workers, 100, naiveStaging))}
		},
		func(t *T) figures {
			return figures{"deduplicator": c.measure(t, n, false, c.stock(workers, 100, nil, deduplicator(t)))}
		},
	}
}

// documentedSides compares the README's program with the setup in Watermill's documentation.
func documentedSides(t *T) []side {
	c := openConsuming(t, libPQ)
	return []side{
		func(t *T) figures { return figures{"ours": c.measure(t, t.size(4000), true, c.ours)} },
		func(t *T) figures {
			return figures{"documented": c.measure(t, t.size(1000), false, c.stock(1, 1, nil))}
		},
		func(t *T) figures {
			c.a.db.SetMaxIdleConns(2)
			defer c.a.db.SetMaxIdleConns(workers)
			return figures{"two idle": c.measure(t, t.size(1000), true, c.ours)}
		},
	}
}

// ours returns the library's router with one handler, which processes 16 messages concurrently under one consumer name.
func (c *consuming) ours(t *T) runnable {
	r, err := router.New(router.Config{UnitOfWork: c.a.work, Inbox: inboxstore.New(c.a.work)}, nil)
	require.NoError(t, err)
	r.AddConsumerHandler(consumer, c.queue.name, router.Parallel(subscriber(t, 0), workers), func(msg *message.Message) error {
		return c.a.effect(msg.Context(), msg.UUID)
	})
	return r
}

// shared is like ours, but the messages share transactions.
func (c *consuming) shared(most int) func(*T) runnable {
	return func(t *T) runnable {
		r, err := router.New(router.Config{UnitOfWork: c.a.work, Inbox: inboxstore.New(c.a.work)}, nil)
		require.NoError(t, err)
		r.AddConsumerHandler(consumer, c.queue.name, router.Configure(subscriber(t, 0), router.SubscriberConfig{Batch: most}), func(msg *message.Message) error {
			return c.a.effect(msg.Context(), msg.UUID)
		})
		return r
	}
}

// stock builds Watermill's router with one handler per subscription, which is how it achieves concurrency. Each
// handler opens its own transaction, and uses a hand-written inbox if s is not nil.
func (c *consuming) stock(subscriptions, prefetch int, s *staging, middlewares ...message.HandlerMiddleware) func(*T) runnable {
	handle := handWritten(c.a, s)
	return func(t *T) runnable {
		r, err := message.NewRouter(message.RouterConfig{}, nil)
		require.NoError(t, err)
		r.AddMiddleware(middlewares...)

		subscriber := stockSubscriber(t, prefetch)
		for i := range subscriptions {
			r.AddConsumerHandler(fmt.Sprint(consumer, i), c.queue.name, subscriber, func(msg *message.Message) error {
				return handle(msg.Context(), msg.UUID)
			})
		}

		return r
	}
}
