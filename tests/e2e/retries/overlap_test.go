package retries_test

import (
	"cmp"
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
	r, b := a.newRouter(), newBroker(a.t)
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
	a.run(r.Run, r.Running())
	return b
}

func untilCanceled(m *message.Message) error { <-m.Context().Done(); return m.Context().Err() }

func TestB6_RedeliveryWaitsUntilTheTimeoutIsRecorded(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.handler = untilCanceled
		runs, b := a.countRuns(), a.startStalling(time.Second)
		b.pushTimed(t, msg("a"), ackWait)
		advance(ackWait)
		again := b.pushTimed(t, msg("a", "deliveries", "2"), ackWait)
		advance(2 * ackWait)
		require.EqualValues(t, 1, runs.Load())
		require.True(t, b.acked(again))
		require.Len(t, a.dead(), 1)
	})
}

func TestB6_ExpiredRedeliveryDoesNotReviveADeadMessage(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.handler = untilCanceled
		runs, b := a.countRuns(), a.startStalling(0)
		for _, timeout := range []time.Duration{ackWait, 0, ackWait} {
			b.pushTimed(t, msg("a"), timeout)
			advance(2 * ackWait)
		}
		require.EqualValues(t, 1, runs.Load())
	})
}

func TestB6_StuckDeliveryDoesNotBlockItsRedelivery(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		var stuck atomic.Bool
		a.handler = func(m *message.Message) error {
			if stuck.Swap(true) {
				return nil
			}
			return untilCanceled(m)
		}
		runs, b := a.countRuns(), a.startStalling(time.Hour)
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
		inMemory(t, func(t *testing.T, a *app) {
			a.disableRetries()
			a.handler = untilCanceled
			runs, b := a.countRuns(), a.startStalling(5*time.Second)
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

func TestB6_UnrelatedMessagesWithOneIDDoNotWait(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.handler = func(m *message.Message) error {
			time.Sleep(ackWait - time.Second)
			return a.commit(m, m.UUID)
		}
		b := a.start(before(func(m *message.Message) error { m.UUID = string(m.Payload) + m.Metadata["part"]; return nil }))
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

func TestB6_TimeoutDoesNotSkipAnotherMessageWithItsID(t *testing.T) {
	for name, second := range map[string]*message.Message{
		"payload":         withPayload("a", "other", "key", "1"),
		"idempotency key": msg("a", "key", "2"),
		"changed ID":      msg("a", "id", "b"),
	} {
		t.Run(name, func(t *testing.T) {
			onAllStores(t, func(t *testing.T, a *app) {
				a.disableRetries()
				var started atomic.Bool
				a.handler = func(m *message.Message) error {
					if !started.Swap(true) {
						return untilCanceled(m)
					}
					return a.commit(m, "second")
				}
				b := a.start(before(func(m *message.Message) error { m.UUID = cmp.Or(m.Metadata["id"], m.UUID); return nil }))
				first, expire := b.pushUntil(msg("a", "key", "1"))
				a.await("the handler", started.Load)
				expire()
				require.True(t, b.acked(first))
				require.Len(t, a.dead(), 1)
				b.send(second)
				require.Equal(t, []string{"second"}, a.effects.all())
			})
		})
	}
}

// The broker ignores an overdue ack, so only an ack without a handler run ends the redeliveries.
func TestB6_RedeliveriesEndAfterATimeout(t *testing.T) {
	for name, messages := range map[string][]*message.Message{
		"two payloads": {msg("a"), withPayload("a", "other")},
		"two keys":     {msg("a", "key", "1"), msg("a", "key", "2")},
		"changed ID":   {msg("a", "id", "b")},
	} {
		for _, count := range []string{"1", "2"} { // the redelivery has equal or new metadata
			t.Run(name+"/"+count, func(t *testing.T) {
				inMemory(t, func(t *testing.T, a *app) {
					a.disableRetries()
					a.handler = untilCanceled
					runs := a.countRuns()
					b := a.start(before(func(m *message.Message) error { m.UUID = cmp.Or(m.Metadata["id"], m.UUID); return nil }))
					for _, deliveries := range []string{"1", count} {
						for _, m := range messages {
							m = m.Copy()
							m.Metadata.Set("deliveries", deliveries)
							b.pushTimed(t, m, ackWait)
							advance(2 * ackWait)
							require.True(t, b.acked(m))
						}
					}
					require.EqualValues(t, len(messages), runs.Load())
				})
			})
		}
	}
}

func TestB6_RedeliveriesEndAfterAMiddlewareTimeout(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.disableRetries()
		var runs atomic.Int32
		b := a.start(before(func(m *message.Message) error { runs.Add(1); return untilCanceled(m) }))
		for _, deliveries := range []string{"1", "2"} {
			m := b.pushTimed(t, msg("a", "deliveries", deliveries), ackWait)
			advance(2 * ackWait)
			require.True(t, b.acked(m))
		}
		require.EqualValues(t, 1, runs.Load())
	})
}
