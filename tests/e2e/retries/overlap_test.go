package retries_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

const ackWait = time.Minute

// pushTimed delivers a message whose ack deadline is timeout from now.
func (b *broker) pushTimed(t *testing.T, m *message.Message, timeout time.Duration) *message.Message {
	ctx, cancel := context.WithTimeout(b.ctx, timeout)
	t.Cleanup(cancel)
	m.SetContext(ctx)
	b.out <- m
	return m
}

// startStalling starts a replica on which a failed run stalls after its rollback.
func (a *app) startStalling(stall time.Duration) *broker {
	a.sub.OrderingKey = nil
	r := a.newRouter()
	b := newBroker(a.t)

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			produced, err := next(m)
			if err != nil {
				time.Sleep(stall)
			}
			return produced, err
		}
	})

	r.AddConsumerHandler("billing", "orders", router.Configure(b, a.sub), a.handler)
	a.run(r)
	return b
}

func untilCanceled(m *message.Message) error { <-m.Context().Done(); return m.Context().Err() }

func TestB6_RedeliveryWaitsUntilTheTimeoutIsRecorded(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.handler = untilCanceled
		runs := a.countRuns()
		b := a.startStalling(time.Second)
		b.pushTimed(t, msg("a"), ackWait)
		advance(ackWait)
		again := b.pushTimed(t, msg("a"), ackWait)

		advance(2 * ackWait)
		require.EqualValues(t, 1, runs.Load())
		require.True(t, b.acked(again))
		require.Len(t, a.dead(), 1)
	})
}

func TestB6_ExpiredRedeliveryDoesNotReviveADeadMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.handler = untilCanceled
		runs := a.countRuns()

		b := a.startStalling(0)
		for _, timeout := range []time.Duration{ackWait, 0, ackWait} {
			b.pushTimed(t, msg("a"), timeout)
			advance(2 * ackWait)
		}

		require.EqualValues(t, 1, runs.Load())
	})
}

func TestB6_StuckDeliveryDoesNotBlockItsRedelivery(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		var stuck atomic.Bool
		a.handler = func(m *message.Message) error {
			if stuck.Swap(true) {
				return nil
			}
			return untilCanceled(m)
		}

		runs := a.countRuns()
		b := a.startStalling(time.Hour)
		b.pushTimed(t, msg("a"), ackWait)
		advance(ackWait)
		again := b.pushTimed(t, msg("a"), 10*time.Second) // shorter than the hold limit

		advance(2 * time.Hour)
		require.True(t, b.acked(again))
		require.EqualValues(t, 2, runs.Load())
	})
}

func TestB6_WaitingRedeliveryDoesNotRunAfterTheLastAttempt(t *testing.T) {
	for _, shutdown := range []bool{false, true} {
		onFakeClock(t, func(t *testing.T, a *app) {
			a.disableRetries()
			a.handler = untilCanceled
			runs := a.countRuns()

			b := a.startStalling(5 * time.Second)
			for _, gap := range []time.Duration{ackWait, time.Second, time.Second} {
				b.pushTimed(t, msg("a"), ackWait)
				advance(gap)
			}

			if shutdown {
				a.stop()
			}

			advance(5 * ackWait)
			require.EqualValues(t, 1, runs.Load())
		})
	}
}

func TestB6_UnrelatedMessagesWithOneUUIDDoNotWait(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.sub.Mode = router.Leased // transactions would wait for each other
		a.handler = func(m *message.Message) error {
			time.Sleep(ackWait - time.Second)
			a.effects.add(m.UUID)
			return nil
		}

		a.sub.MessageID = func(m *message.Message) string { return string(m.Payload) + m.Metadata["part"] }
		b := a.start()
		for _, id := range []string{"x1", "y1", "y2"} {
			m := withPayload("same", id[:1])
			m.Metadata.Set("part", id[1:])
			b.pushTimed(t, m, ackWait)
			advance(time.Second)
		}

		advance(2 * ackWait)
		require.Len(t, a.effects.all(), 3)
	})
}
