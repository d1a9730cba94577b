package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

// publisherCases compare publishers in isolation. All publish to a durable queue with confirms.
func publisherCases() []benchmark {
	return []benchmark{{
		name: "P confirmed publishing",
		lines: []line{
			{"P", "publisher, 64 goroutines / watermill-amqp with confirms, pool of 1", "msg/s", "ours", "stock 1", target{}},
			{"P", "… / watermill-amqp with confirms, pool of 8", "msg/s", "ours", "stock 8", target{}},
			{"P", "… / bare amqp091-go, deferred confirms, window of 500", "msg/s", "ours", "bare", target{}},
			{"P", "publisher, 500 messages per call / bare amqp091-go", "msg/s", "ours, batches", "bare", target{}},
		},
		open: publisherSides,
	}}
}

func publisherSides(t *T) []side {
	q := newQueue(t)
	measure := func(name string, n int, publish func(t *T, ids []string) float64) side {
		return func(t *T) figures {
			q.empty(t)
			r := publish(t, newIDs(n))
			require.Equal(t, n, q.depth(t), "messages published")
			return figures{name: r}
		}
	}

	single := func(p message.Publisher) func(t *T, ids []string) float64 {
		return func(t *T, ids []string) float64 {
			return rate(len(ids), parallel(t, 64, len(ids), func(_ context.Context, i int) error {
				return p.Publish(q.name, message.NewMessage(ids[i], payload))
			}))
		}
	}

	batches := func(p message.Publisher) func(t *T, ids []string) float64 {
		return func(t *T, ids []string) float64 {
			const size = 500
			return rate(len(ids), parallel(t, 1, (len(ids)+size-1)/size, func(_ context.Context, i int) error {
				var messages []*message.Message
				for _, id := range ids[i*size : min(len(ids), (i+1)*size)] {
					messages = append(messages, message.NewMessage(id, payload))
				}
				return p.Publish(q.name, messages...)
			}))
		}
	}

	ours := confirmedPublisher(t)
	window := newPipeline(t, q.conn, 500)
	bare := func(t *T, ids []string) float64 {
		return rate(len(ids), parallel(t, 1, 1, func(ctx context.Context, _ int) error {
			for _, id := range ids {
				if err := window.publish(ctx, q.name, publishing(id, payload)); err != nil {
					return err
				}
			}
			return window.flush(ctx)
		}))
	}

	return []side{
		measure("ours", t.size(20_000), single(ours)),
		measure("ours, batches", t.size(20_000), batches(ours)),
		measure("stock 1", t.size(2000), single(stockPublisher(t, 1))),
		measure("stock 8", t.size(5000), single(stockPublisher(t, 8))),
		measure("bare", t.size(20_000), bare),
	}
}
