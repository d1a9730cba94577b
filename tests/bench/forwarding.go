package main

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const (
	forwardBatch = 500
	handLoops    = 4
)

// forwarderConfig configures the forwarder for a pipelining publisher, so that a whole batch can be in flight.
func forwarderConfig(keep bool) outboxstore.ForwarderConfig {
	return outboxstore.ForwarderConfig{Batch: forwardBatch, Workers: forwardBatch, DeleteForwarded: !keep}
}

func forwardingCases() []benchmark {
	return []benchmark{
		{
			name: "F1 F2 forwarding to RabbitMQ",
			lines: []line{
				{"F1", "forwarder with confirms / Watermill's forwarder (watermill-sql, watermill-amqp) with confirms, batch 1,000", "msg/s", "ours", "watermill", atLeast(10)},
				{"F2", "forwarder / hand-written loop, deferred confirms, batch 500, 4 workers, rows deleted", "msg/s", "ours", "hand", atLeast(0.90)},
				{"F2", "… / the same, rows kept", "msg/s", "ours, kept", "hand, kept", atLeast(0.90)},
			},
			open: brokerSides,
		},
		{
			name: "F3 claim and complete",
			lines: []line{
				{"F3", "claim and complete without publishing / bare SQL loop, batch 500, 4 workers", "msg/s", "ours", "hand", atLeast(0.85)},
			},
			open: claimSides,
		},
		{
			name: "F4 a publisher that takes 1 ms",
			lines: []line{
				{"F4", "publisher that takes 1 ms per message, no ordering key / Watermill's forwarder", "msg/s", "ours", "watermill", atLeast(20)},
				{"F4", "…, 500 ordering keys / Watermill's forwarder", "msg/s", "ours, keys", "watermill", atLeast(10)},
			},
			open: slowSides,
		},
		{
			name: "F6 one ordering key",
			lines: []line{
				{"F6", "one ordering key, confirms / one message per round trip", "msg/s", "ours", "round trips", atLeast(0.8)},
			},
			open: oneKeySides,
		},
	}
}

func brokerSides(t *T) []side {
	o := newOutbox(t)
	q := newQueue(t)
	publisher := confirmedPublisher(t)
	loops := newLoops(t)
	stockCounter := &counter{Publisher: stockPublisher(t, 1)}
	stock := newStock(o.database, stockCounter)

	// Watermill's forwarder gets fewer messages, which favors it: each poll sorts the backlog
	n := t.size(20_000)
	few := t.size(4000)

	measure := func(name string, keep bool, forward func(t *T, keep bool) time.Duration) side {
		return func(t *T) figures {
			q.empty(t)
			o.fill(t, q.name, n, 0)
			took := forward(t, keep)
			require.Equal(t, n, q.depth(t), "messages published")

			if keep {
				o.requireForwarded(t, n)
			} else {
				o.requireStaged(t, 0)
			}

			return figures{name: rate(n, took)}
		}
	}

	ours := func(t *T, keep bool) time.Duration {
		return o.forward(t, publisher, forwarderConfig(keep), publisher.reaches(n))
	}
	hand := func(t *T, keep bool) time.Duration { return loops.run(t, o, keep) }
	return []side{
		measure("ours", false, ours), measure("ours, kept", true, ours), measure("hand", false, hand), measure("hand, kept", true, hand),
		func(t *T) figures {
			q.empty(t)
			stock.fill(t, q.name, few)
			took := stock.forward(t, stockCounter.reaches(few))
			require.Equal(t, few, q.depth(t), "messages published")
			return figures{"watermill": rate(few, took)}
		},
	}
}

// loops are the workers of the hand-written forwarder. Each has a separate connection.
type loops []*pipeline

func newLoops(t *T) loops {
	var all loops
	for range handLoops {
		conn, err := amqp.Dial(t.rabbitmq)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, conn.Close()) })
		all = append(all, newPipeline(t, conn, forwardBatch))
	}
	return all
}

func (l loops) run(t *T, o *outbox, keep bool) time.Duration {
	writeBack := handDelete
	if keep {
		writeBack = handKeep
	}

	return parallel(t, len(l), len(l), func(ctx context.Context, i int) error {
		return o.handLoop(ctx, fmt.Sprint("receipt-", i), forwardBatch, writeBack, func(ctx context.Context, rows []handRow) error {
			for _, r := range rows {
				if err := l[i].publish(ctx, r.topic, publishing(r.id, r.payload)); err != nil {
					return err
				}
			}
			return l[i].flush(ctx)
		})
	})
}

func claimSides(t *T) []side {
	o := newOutbox(t)
	n := t.size(40_000)
	nothing := func(context.Context, []handRow) error { return nil }
	return []side{
		func(t *T) figures {
			o.fill(t, "topic", n, 0)
			took := claimAll(t, o.store, handLoops)
			o.requireStaged(t, 0)
			return figures{"ours": rate(n, took)}
		},
		func(t *T) figures {
			o.fill(t, "topic", n, 0)
			took := parallel(t, handLoops, handLoops, func(ctx context.Context, i int) error {
				return o.handLoop(ctx, fmt.Sprint("receipt-", i), forwardBatch, handDelete, nothing)
			})
			o.requireStaged(t, 0)
			return figures{"hand": rate(n, took)}
		},
	}
}

// claimAll claims and completes all rows without publishing them, and returns the elapsed time.
func claimAll(t *T, store *outboxstore.Store, loops int) time.Duration {
	return parallel(t, loops, loops, func(ctx context.Context, i int) error {
		request := outboxstore.ClaimRequest{Owner: fmt.Sprint("loop-", i), Limit: forwardBatch, Lease: time.Minute}
		for {
			claimed, err := store.Claim(ctx, request)
			if err != nil || len(claimed) == 0 {
				return err
			}

			leases := make([]outboxstore.Lease, len(claimed))
			for i, c := range claimed {
				leases[i] = c.Lease
			}

			if _, err := store.Complete(ctx, leases, false); err != nil {
				return err
			}
		}
	})
}

// slow is a publisher that simulates the latency of a remote broker or HTTP API.
type slow struct{}

func (slow) Publish(_ string, messages ...*message.Message) error {
	for range messages {
		time.Sleep(time.Millisecond)
	}
	return nil
}

func (slow) Close() error { return nil }

func slowSides(t *T) []side {
	o := newOutbox(t)
	n := t.size(20_000)
	few := t.size(2000)

	ours := func(name string, keys int) side {
		return func(t *T) figures {
			o.fill(t, "topic", n, keys)
			s := &counter{Publisher: slow{}}
			took := o.forward(t, s, forwarderConfig(false), s.reaches(n))
			require.Equal(t, n, s.count(), "messages published")
			o.requireStaged(t, 0)
			return figures{name: rate(n, took)}
		}
	}

	return []side{
		ours("ours", 0), ours("ours, keys", 500),
		func(t *T) figures {
			s := &counter{Publisher: slow{}}
			stock := newStock(newDatabase(t), s)
			stock.fill(t, "topic", few)
			took := stock.forward(t, s.reaches(few))
			require.Equal(t, few, s.count(), "messages published")
			return figures{"watermill": rate(few, took)}
		},
	}
}

// oneKeySides measures rows with a single ordering key. Each row waits for the previous confirm, so the round trip
// limits the throughput.
func oneKeySides(t *T) []side {
	o := newOutbox(t)
	q := newQueue(t)
	publisher := confirmedPublisher(t)
	n := t.size(1000)
	return []side{
		func(t *T) figures {
			q.empty(t)
			o.fill(t, q.name, n, 1)
			cfg := forwarderConfig(false)
			cfg.PerKey = cfg.Batch
			took := o.forward(t, publisher, cfg, publisher.reaches(n))
			require.Equal(t, n, q.depth(t), "messages published")
			o.requireStaged(t, 0)
			return figures{"ours": rate(n, took)}
		},
		func(t *T) figures {
			q.empty(t)
			ids := newIDs(n)
			took := parallel(t, 1, n, func(_ context.Context, i int) error {
				return publisher.Publish(q.name, message.NewMessage(ids[i], payload))
			})
			require.Equal(t, n, q.depth(t), "messages published")
			return figures{"round trips": rate(n, took)}
		},
	}
}
