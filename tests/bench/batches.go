package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// batchCases handle messages from RabbitMQ in batches.
func batchCases() []benchmark {
	var all []benchmark
	for _, d := range drivers {
		all = append(all, benchmark{
			name: "H4 batches, " + d.name,
			lines: []line{
				{"H4", d.name + ", RabbitMQ, batch handler with the inbox, one statement per message / Watermill's router without an inbox, 16 concurrent", "msg/s", "ours", "plain", atLeast(1.8)},
				{"H4", d.name + ", …, one statement per batch / Watermill's router without an inbox, 16 concurrent", "msg/s", "ours, one statement", "plain", atLeast(1.8)},
			},
			open: func(t *T) []side { return batchSides(t, d) },
		})
	}

	return all
}

func batchSides(t *T, d driver) []side {
	c := openConsuming(t, d)
	n := t.size(6000)
	return []side{
		func(t *T) figures { return figures{"ours": c.measure(t, n, true, c.batches(c.one))} },
		func(t *T) figures { return figures{"ours, one statement": c.measure(t, n, true, c.batches(c.all))} },
		func(t *T) figures { return figures{"plain": c.measure(t, n, false, c.stock(workers, 100, nil))} },
	}
}

// one runs one statement per message, as the baseline does.
func (c *consuming) one(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
	for _, msg := range messages {
		if err := c.a.effect(ctx, msg.UUID); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// all runs one statement for the whole batch.
func (c *consuming) all(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
	ids := make([]string, len(messages))
	for i, msg := range messages {
		ids[i] = msg.UUID
	}
	return nil, c.a.effects(ctx, ids)
}

func (c *consuming) batches(fn middleware.BatchFunc) func(t *T) runnable {
	return func(t *T) runnable {
		r, err := router.New(router.Config{UnitOfWork: c.a.work, Inbox: inboxstore.New(c.a.work)}, nil)
		require.NoError(t, err)
		r.AddBatchHandler(consumer, c.queue.name, subscriber(t, 500), router.BatchConfig{MaxMessages: 250}, fn)
		return r
	}
}
