package middleware_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// B6, B7, A1: a second handler receives the retries and replays that are stored in the inbox. It acts as the same
// consumer despite its different name, so a later copy from the broker is skipped.
func TestB6_B7_ChainHandlesWhatWaitsInTheInbox(t *testing.T) {
	for name, consumer := range map[string]func(*message.Message) string{
		"billing":      nil,
		"shop/billing": func(msg *message.Message) string { return "shop/" + message.HandlerNameFromCtx(msg.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBench(t)
			var fixed atomic.Bool
			handled := make(chan string, 10)
			broker := stagetest.NewSource()

			charge := func(msg *message.Message) error {
				if err := stagetest.WriteEffect(msg); err != nil || !fixed.Load() {
					return errors.Join(err, stagetest.ErrPlanned)
				}
				handled <- msg.UUID
				return nil
			}

			waiting, err := inboxstore.NewSubscriber(b.Store, inboxstore.SubscriberConfig{
				Consumer: name,
				Poll:     5 * time.Millisecond,
				Workers:  1,
			})
			require.NoError(t, err)
			stagetest.CloseAtCleanup(t, waiting)

			r, err := message.NewRouter(message.RouterConfig{CloseTimeout: stagetest.LongWait}, nil)
			require.NoError(t, err)

			r.AddMiddleware(b.FullChain(t, func(c *middleware.ChainConfig) {
				c.Consumer = consumer
				c.Retry.Tries = 1
				c.Policy = middleware.RetryPolicy{Aside: true, Pauses: []time.Duration{time.Millisecond}}
			})...)

			r.AddNoPublisherHandler("billing", "orders", broker, charge)
			r.AddNoPublisherHandler("billing_waiting", "orders", decoratedSubscriber{waiting}, charge)
			testutil.Run(t, r)

			broker.RequireAcked(t, "m", "it waits in the inbox")
			testutil.EventuallyEqual(t, "the dead message", []string{"m 2 planned failure"}, func() []string {
				return b.Dead(t)
			})

			fixed.Store(true)
			dead, err := b.Store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: name})
			require.NoError(t, err)
			require.Len(t, dead, 1)

			_, err = b.Store.ReplayDead(t.Context(), dead[0].Seq)
			require.NoError(t, err)

			require.Equal(t, "m", testutil.Receive(t, "the replayed message", handled))

			broker.RequireAcked(t, "m", "a duplicate")
			b.RequireEffects(t, "m")
		})
	}
}

// decoratedSubscriber wraps a subscriber, as tracing libraries do.
type decoratedSubscriber struct{ message.Subscriber }

// A12: a middleware may pass on a copy of the message if the copy keeps the delivery's context.
// Without the context, the inbox cannot identify the delivery and returns a descriptive error.
func TestA12_ChainWithMiddlewaresThatCopy(t *testing.T) {
	for _, keepsContext := range []bool{true, false} {
		t.Run(fmt.Sprint("with its context ", keepsContext), func(t *testing.T) {
			b := stagetest.NewBench(t)
			runs := 0
			handler := func(msg *message.Message) error {
				runs++
				if runs == 1 {
					return stagetest.ErrPlanned
				}
				return stagetest.WriteEffect(msg)
			}

			copying := func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					copied := msg.Copy()
					if keepsContext {
						copied.SetContext(msg.Context())
					}
					return next(copied)
				}
			}

			s := stagetest.StartRouter(t, handler, b.FullChain(t, func(c *middleware.ChainConfig) {
				c.Application = []message.HandlerMiddleware{copying}
			})...)

			if keepsContext {
				s.RequireAcked(t, "m")
				s.RequireAcked(t, "m")
				b.RequireEffects(t, "m")
				return
			}

			s.RequireNacked(t, "m")
			assert.Zero(t, runs)
			assert.Equal(t, []string{"m 1"}, b.Failing(t), "it is counted as any failure")
			assert.True(t, b.Log.Has("error", "Handler failed",
				"without the original message's context", "message_uuid=m"))
		})
	}
}
