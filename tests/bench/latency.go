package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

// latencyCases measure the time from commit to delivery on an idle system.
func latencyCases() []benchmark {
	return []benchmark{{
		name: "F5 latency",
		lines: []line{
			{"F5", "commit to receiver, idle, forwarder in the same process: p50", "ms", "same p50", "", target{"<", 5}},
			{"F5", "…: p99", "ms", "same p99", "", target{"<", 20}},
			{"F5", "commit to receiver, idle, forwarder in another process (Poll 1 s): p50", "ms", "other p50", "", target{"<", 20}},
			{"F5", "…: p99", "ms", "other p99", "", target{"<", 1000}},
		},
		open: latencySides,
	}}
}

func latencySides(t *T) []side {
	return []side{
		latencySide(t, "same", t.size(200), 20*time.Millisecond, func(t *T, o *outbox) (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- runForwarder(ctx, t.rabbitmq, o.store, func() {}) }()
			return func() {
				cancel()
				require.NoError(t, <-ended)
			}
		}),
		// The delay is random and can exceed the poll interval, so that commits occur in every phase of the interval.
		latencySide(t, "other", min(t.size(15), 15), 2*time.Second, func(t *T, o *outbox) (stop func()) {
			child := startChild(t, childJob{Forward: o.dsn, AMQP: t.rabbitmq})
			return child.stop
		}),
	}
}

// latencySide sends n messages one at a time, each after a random delay of up to pause.
func latencySide(t *T, name string, n int, pause time.Duration, start func(*T, *outbox) (stop func())) side {
	o := newOutbox(t)
	q := newQueue(t)
	deliveries, err := q.channel.Consume(q.name, "", true, true, false, false, nil)
	require.NoError(t, err)

	if t.short {
		pause = time.Millisecond
		n = 3
	}

	send := func(t *T) time.Duration {
		id := watermill.NewULID()
		require.NoError(t, o.work.Do(t.Context(), func(ctx context.Context) error {
			return o.store.Publisher().Publish(q.name, message.NewMessageWithContext(ctx, id, payload))
		}))

		committed := time.Now()
		select {
		case d := <-deliveries:
			took := time.Since(committed)
			require.Equal(t, id, d.MessageId, "the message received")
			return took
		case <-t.Context().Done():
			require.NoError(t, t.Context().Err())
			return 0
		}
	}

	return func(t *T) figures {
		stop := start(t, o)
		send(t) // wait until the forwarder is running

		var took []float64
		for range n {
			time.Sleep(rand.N(pause))
			took = append(took, float64(send(t).Microseconds())/1000)
		}

		stop()
		o.requireForwarded(t, o.count(t, `SELECT count(*) FROM outbox_messages`))

		slices.Sort(took)
		return figures{name + " p50": quantile(took, 0.5), name + " p99": quantile(took, 0.99)}
	}
}
