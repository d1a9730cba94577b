//go:build extended

package retries_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestB6_RetryAfterBudget(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		cases := []struct {
			name       string
			retry      router.Retry
			deliveries int
			dead       bool
		}{
			{"grace", router.Retry{}, 3, false},
			{"grace with CountBeforeStart", router.Retry{CountBeforeStart: true}, 3, false},
			{"end of grace", router.Retry{Pauses: []time.Duration{time.Millisecond}}, 2, true},
			{"explicit MaxAttempts", router.Retry{MaxAttempts: 2}, 2, true},
		}

		r := a.newRouter()
		brokers := map[string]*broker{}
		for _, c := range cases {
			brokers[c.name] = newBroker(t)
			r.AddConsumerHandler(c.name, "orders", router.Configure(brokers[c.name], router.SubscriberConfig{Retry: c.retry}),
				func(*message.Message) error { return backoff.RetryAfter(100) })
		}

		a.run(r)

		for _, c := range cases {
			a.consumer = c.name
			brokers[c.name].send(msg(c.name))

			for range c.deliveries - 1 {
				a.tick()
				_, err := a.store.Reschedule(t.Context(), c.name, c.name, time.Now())
				require.NoError(t, err)

				a.await("the retry", func() bool {
					found, err := a.store.Find(t.Context(), inbox.Lookup{Consumer: c.name, MessageID: c.name})
					require.NoError(t, err)
					return found[0].State == inbox.StateDead || (found[0].State == inbox.StateWaiting && time.Until(found[0].At) > time.Minute)
				})
			}

			if c.dead {
				assert.Equal(t, inboxstore.Stored{Dead: 1}, a.stored(), c.name)
			} else {
				assert.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored(), c.name)
				assert.Equal(t, 1, a.attempts(c.name), c.name)
			}
		}
	})
}

func TestB6_RetryAfterLastsAsLongAsTheSchedule(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.handler = func(*message.Message) error { return backoff.RetryAfter(5) }
		a.start().send(msg("broker"))
		a.accept(msg("accepted"))
		advance(pause - time.Second)
		require.Empty(t, a.dead())
		advance(15 * time.Second)
		require.Len(t, a.dead(), 2)
	})
}

// fullStore counts failures but cannot store messages.
type fullStore struct{ storeapi.Inbox }

var errTooLarge = errors.New("the packet is too large")

func (fullStore) Postpone(context.Context, delivery.Postponed, func(int) time.Duration, delivery.Details) (int, time.Duration, error) {
	return 0, 0, errTooLarge
}

func (fullStore) Bury(context.Context, inbox.Dead, delivery.Details) error { return errTooLarge }

func TestB6_UnstorableMessageIsCountedAndBacksOff(t *testing.T) {
	for name, permanent := range map[string]bool{"Postpone": false, "Bury": true} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.cfg.Inbox = inboxtest.WithProtocol(a.store, fullStore{storeapi.InboxOf(a.store)})
				a.cfg.Retry.Permanent = func(error) bool { return permanent }
				var runs atomic.Int32
				b := a.start(before(func(*message.Message) error { runs.Add(1); return nil }))
				a.down.Store(true)

				for range 3 {
					require.False(t, b.acked(b.push(msg("a"))), "the broker has the only copy")
				}

				require.EqualValues(t, 1, runs.Load())
				require.Equal(t, 1, a.attempts("a"))
				require.True(t, a.log.Has("error", "Failed message could not be stored"))

				a.down.Store(false)
				advance(pause)
				b.send(msg("a"))
				require.Equal(t, []string{"a"}, a.finish())
			})
		})
	}
}
