package main

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// producerCases measure what notifications cost the producers.
func producerCases() []benchmark {
	return []benchmark{{
		name: "N4 producers",
		lines: []line{
			{"N4", "16 producers, AcceptOwn, with notifications / without", "msg/s", "accept on", "accept off", atLeast(0.97)},
			{"N4", "16 producers, insert a row and append an outbox message, with notifications / without", "msg/s", "append on", "append off", atLeast(0.97)},
		},
		open: producerSides,
	}}
}

// sliceSize is the number of messages after which the other setting takes its turn. Short slices expose both settings
// to the same disk and CPU conditions.
const sliceSize = 200

func producerSides(t *T) []side {
	db := newDatabase(t)
	db.tables = append(db.tables, "inbox_stored")

	// The listener serves another consumer. Handling the messages would take CPU time from the producers.
	t.Cleanup(startChild(t, childJob{Consume: db.dsn, Stored: "inbox"}).stop)
	db.awaitListener(t, 0)
	pool := newPool(t, db.dsn, connections)
	on := newWork(pool)
	off := newWork(pool).WithoutNotifications()

	size := sliceSize
	pairs := t.size(32)
	if t.short {
		size = workers
		pairs = 1
	}

	compare := func(name string, producer func(*uow.UnitOfWork) handle, verify func(t *T, n int)) side {
		produce := [2]handle{producer(on), producer(off)}
		return func(t *T) figures {
			db.empty(t)
			var took [2]time.Duration
			for range pairs {
				for _, i := range t.order.Perm(2) {
					took[i] += parallel(t, workers, size, func(ctx context.Context, _ int) error { return produce[i](ctx, watermill.NewULID()) })
				}
			}

			verify(t, 2*pairs*size)
			return figures{name + " on": rate(pairs*size, took[0]), name + " off": rate(pairs*size, took[1])}
		}
	}

	return []side{
		compare("accept", acceptingProducer, func(t *T, n int) { require.Equal(t, n, db.count(t, countUnfinished), "accepted messages") }),
		compare("append", appendingProducer, func(t *T, n int) {
			db.requireEffects(t, n)
			db.requireStaged(t, n)
		}),
	}
}

func acceptingProducer(work *uow.UnitOfWork) handle {
	store := inboxstore.New(work)
	return func(ctx context.Context, id string) error { return accept(ctx, store, "shipping", id) }
}

func appendingProducer(work *uow.UnitOfWork) handle {
	publisher := outboxstore.New(work).Publisher()
	return func(ctx context.Context, id string) error {
		return work.Do(ctx, func(ctx context.Context) error {
			if err := pgxEffect(ctx, id); err != nil {
				return err
			}
			return publisher.Publish("topic", message.NewMessageWithContext(ctx, id, payload))
		})
	}
}
