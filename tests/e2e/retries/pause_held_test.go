//go:build extended

package retries_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// fullQueue cannot store messages in the retry queue while full is set.
type fullQueue struct {
	storeapi.Inbox
	full *atomic.Bool
}

func (q fullQueue) Behind(ctx context.Context, p delivery.Postponed, details delivery.Details) (kept, waits bool, err error) {
	if q.full.Load() {
		return false, false, errDown
	}
	return q.Inbox.Behind(ctx, p, details)
}

// deadlineBroker limits how long a paused message is held.
type deadlineBroker struct{ *broker }

func (deadlineBroker) AckDeadline() time.Duration { return 20 * time.Second }

// The first attempt to store a paused message fails, so the message is held. The hold ends either with the pause, or
// with a second attempt to store the message.
func TestF1_DeduplicatingMiddlewareLosesNoHeldMessage(t *testing.T) {
	for _, end := range []string{"resumed", "stored"} {
		t.Run(end, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				var full, seen atomic.Bool
				a.cfg.Inbox = inboxtest.WithProtocol(a.store, fullQueue{Inbox: storeapi.InboxOf(a.store), full: &full})
				a.sub.OrderingKey = nil
				_, err := a.store.Pause(t.Context(), inbox.Pause{Name: "billing"})
				require.NoError(t, err)

				r := a.newRouter()
				b := newBroker(t)

				r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(m *message.Message) ([]*message.Message, error) {
						if seen.Swap(true) {
							return nil, nil
						}
						return next(m)
					}
				})

				r.AddConsumerHandler("billing", "orders", router.Configure(deadlineBroker{b}, a.sub), a.handler)
				a.run(r)

				full.Store(true)
				held := b.push(msg("a"))

				advance(time.Second)
				require.False(t, seen.Load(), "the middleware ran during the pause")
				require.Zero(t, a.stored().Waiting)

				full.Store(false)
				if end == "stored" {
					require.True(t, b.acked(held))
					require.EqualValues(t, 1, a.stored().Waiting)
				}

				_, err = a.store.Resume(t.Context(), "billing")
				require.NoError(t, err)
				require.True(t, b.acked(held))

				require.Equal(t, []string{"a"}, a.finish())
				require.Empty(t, a.dead())
			})
		})
	}
}
