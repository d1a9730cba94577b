//go:build extended

package retries_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// orderedBroker delivers in order and has an ack deadline.
type orderedBroker struct {
	message.Subscriber
	deadline time.Duration
}

func (orderedBroker) InOrder() bool                { return true }
func (b orderedBroker) AckDeadline() time.Duration { return b.deadline }

// startOrdered starts a replica whose failed messages keep their order without an OrderingKey.
func (a *app) startOrdered(ackDeadline time.Duration, middlewares ...message.HandlerMiddleware) *broker {
	if a.cfg.Retry.Aside != router.Off {
		a.cfg.Retry.Aside = router.Auto
		a.sub.OrderingKey = nil
	}
	return a.consumeOrdered(ackDeadline, middlewares...)
}

// consumeOrdered is like startOrdered, but changes no setting.
func (a *app) consumeOrdered(ackDeadline time.Duration, middlewares ...message.HandlerMiddleware) *broker {
	r := a.newRouter()
	b := newBroker(a.t)
	r.AddMiddleware(middlewares...)
	r.AddConsumerHandler("billing", "orders", router.Configure(orderedBroker{fake.EndAtClose(b), ackDeadline}, a.sub), a.handler)
	a.run(r)
	return b
}

func TestB13_FailedMessageBlocksItsTopicOnEveryReplica(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		runs := a.countRuns()
		a.fail(a.startOrdered(time.Millisecond), msg("a"))
		a.stop()
		a.startOrdered(time.Millisecond).send(msg("a"), msg("b")) // the broker has missed the first ack

		a.startOrdered(time.Millisecond).send(msg("c"))
		require.EqualValues(t, 1, runs.Load(), "handler runs before the backoff has elapsed")
		require.Equal(t, 1, a.attempts("a"))

		a.retry()
		require.Equal(t, []string{"a", "b", "c"}, a.finish())
	})
}

func TestB13_BlockedTopicLeavesItsBacklogInTheBroker(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		const ackDeadline, backlog = 8 * time.Second, 1000
		b := a.startOrdered(ackDeadline)
		began := time.Now()
		a.fail(b, msg("first"))

		want := []string{"first"}
		mostStored := int64(0)
		for i := range backlog {
			sent := time.Now()
			want = append(want, fmt.Sprint(i))
			b.send(msg(fmt.Sprint(i)))
			require.Less(t, time.Since(sent), ackDeadline) // by the fake clock
			mostStored = max(mostStored, a.stored().Waiting)
		}

		require.Equal(t, want, a.finish())
		require.Less(t, mostStored, int64(2*pause/ackDeadline*2), "one message is stored per half deadline")
		require.Less(t, time.Since(began), pause*5/4, "the backlog is not delayed after the retry")
	})
}

func TestB13_BlockedKeyWaitsWithoutHoldingItsTopic(t *testing.T) {
	for _, aside := range []router.Switch{router.Auto, router.On} {
		onFakeClock(t, func(t *testing.T, a *app) {
			a.cfg.Retry.Aside = aside
			a.sub.OrderingKey = func(*message.Message) string { return "key" }
			runs := a.countRuns()
			b := a.consumeOrdered(8 * time.Second)
			a.fail(b, msg("a"))
			sent := time.Now()

			b.send(msg("a"), msg("b"))
			require.Zero(t, time.Since(sent), "the acks' delay, by the fake clock")
			require.EqualValues(t, 1, runs.Load(), "handler runs before the backoff has elapsed")

			a.retry()
			require.Equal(t, []string{"a", "b"}, a.finish())
		})
	}
}

func TestB13_DeadMessageUnblocksItsTopic(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.startOrdered(time.Millisecond)
		a.fail(b, msg("a"), msg("b"))
		rows, err := a.store.ListWaiting(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)

		_, err = a.store.GiveUp(t.Context(), rows[0].Seq)
		require.NoError(t, err)
		b.send(msg("c"))
		require.Equal(t, []string{"b", "c"}, a.finish())
		require.Len(t, a.dead(), 1)
	})
}

func TestB13_B12_BlockedMessagesThatShareAnIDAreKept(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.fail(a.startOrdered(time.Millisecond), msg("a"))
		a.stop()

		a.startOrdered(time.Millisecond, qualifyID).send(withPayload("1", "north"), withPayload("1", "south"))
		a.retry()
		a.drain()
		require.Len(t, a.dead(), 3)

		a.replayWithMessageID(qualifiedID)
		require.ElementsMatch(t, []string{"a", "north", "south"}, a.finish())
	})
}

func TestB13_B12_MiddlewareThatChangesOnlySomeIDs(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.startOrdered(time.Millisecond, before(func(m *message.Message) error {
			if m.UUID == "1" {
				m.UUID = m.Metadata["region"]
			}
			return nil
		}))

		a.fail(b, msg("a"))
		for _, count := range []string{"1", "2"} { // a redelivery reuses its row
			b.send(msg("1", "region", "north", "x-delivery-count", count), msg("1", "region", "south", "x-delivery-count", count))
			require.EqualValues(t, 3, a.stored().Waiting)
		}

		a.retry()
		a.drain()
		require.Equal(t, []string{"a"}, a.effects.all())
		require.Len(t, a.dead(), 2)

		a.replayWithMessageID(func(m *message.Message) string { return m.Metadata["region"] })
		require.Equal(t, []string{"a", "1", "1"}, a.finish())
	})
}

func TestB13_UnackedMessageWaitsForAStoredOne(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.startOrdered(time.Millisecond)
		paid := msg("paid", "transport", "tenant-1")
		a.fail(b, msg("created"))
		require.False(t, b.acked(b.push(paid)), "it is nacked at the hold limit")
		require.EqualValues(t, 1, a.stored().Waiting)

		a.retry()
		a.drain()
		b.send(paid)
		require.Equal(t, []string{"created", "paid"}, a.finish())
	})
}

func TestB13_MessageThatCannotBeStoredInOrderStaysUnacked(t *testing.T) {
	for name, m := range map[string]*message.Message{
		"its context has a value of the transport": msg("a", "transport", "tenant-1"),
		"Aside is off although it has a key":       ordered("a"),
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				if m.Metadata["order"] != "" {
					a.cfg.Retry.Aside = router.Off
				}

				a.down.Store(true)
				b := a.startOrdered(time.Hour)
				delivered := b.push(m)
				advance(pause / 2)
				require.Equal(t, 1, a.attempts("a"))
				require.Zero(t, a.stored().Waiting)

				a.down.Store(false)
				advance(pause)
				require.True(t, b.acked(delivered))
				require.Equal(t, []string{"a"}, a.finish())
			})
		})
	}
}

// A handler with a Joiner leaves its failed message in the broker, so each new process runs it once.
func TestB6_RestartsSpendNoAttemptsOfAnUnackedMessage(t *testing.T) {
	onAllStores(t, func(t *testing.T, a *app) {
		a.sub.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }
		a.down.Store(true)

		for range 3 {
			b := a.startOrdered(time.Millisecond)
			require.False(t, b.acked(b.push(msg("a"))))
			a.stop()
			require.Equal(t, 1, a.attempts("a"))
		}

		if a.hasFakeClock {
			advance(pause)
			a.startOrdered(time.Millisecond).send(msg("a"))
			require.Len(t, a.dead(), 1, "a failure after the backoff counts")
		}
	})
}

// pushUntil delivers a message that the broker stops waiting for when expire is called.
func (b *broker) pushUntil(original *message.Message) (m *message.Message, expire func()) {
	m = original.Copy()
	ctx := &expiring{Context: b.ctx, done: make(chan struct{})}
	m.SetContext(ctx)
	b.out <- m
	return m, func() { close(ctx.done) }
}

// expiring is a context whose deadline passes when done is closed.
type expiring struct {
	context.Context
	done chan struct{}
}

func (e *expiring) Done() <-chan struct{} { return e.done }

func (e *expiring) Err() error {
	select {
	case <-e.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

func TestB6_HandlerThatOutlastsTheAckDeadlineFails(t *testing.T) {
	for _, name := range []string{"retrying", "dead", "dead-letter topic"} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				var deadLetters recorder
				a.sub.OrderingKey = nil

				switch name {
				case "dead":
					a.disableRetries()
				case "dead-letter topic":
					a.cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: &deadLetters}
				}

				a.handler = func(m *message.Message) error { <-m.Context().Done(); return m.Context().Err() }
				runs := a.countRuns()
				b := a.start()
				m, expire := b.pushUntil(msg("a"))
				testutil.EventuallyEqual(t, "the handler", 1, runs.Load, beforeDeadline)

				expire()
				require.True(t, b.acked(m))

				b.send(msg("a")) // the broker has missed that ack
				require.EqualValues(t, 1, runs.Load())
				require.Empty(t, deadLetters.all())

				if name == "dead" {
					require.Contains(t, a.dead()[0].LastError, "ack deadline")
				} else {
					require.Equal(t, 1, a.attempts("a"))
					require.EqualValues(t, 1, a.stored().Waiting)
				}
			})
		})
	}
}

func TestB6_OverdueRedeliveriesSpendNoAttempts(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.sub.OrderingKey = nil
		a.handler = func(m *message.Message) error { <-m.Context().Done(); return m.Context().Err() }

		runs := a.countRuns()
		for replica := range int64(3) {
			b := a.start()
			m, expire := b.pushUntil(msg("a"))
			a.await("the handler", func() bool { return runs.Load() > replica })
			expire()
			require.True(t, b.acked(m))
			require.Equal(t, 1, a.attempts("a"))
		}
	})
}

func TestB6_AckDeadlineBeforeTheHandlerIsNotCounted(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		gate := make(chan struct{})
		a.decorators = append(a.decorators, message.MessageTransformSubscriberDecorator(func(*message.Message) { <-gate }))
		b := a.start()
		m, expire := b.pushUntil(msg("a"))
		expire()

		close(gate)
		require.False(t, b.acked(m))
		require.Empty(t, a.dead())
	})
}
