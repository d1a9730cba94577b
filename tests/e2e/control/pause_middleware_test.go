//go:build extended

package control_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// pauseInside returns a middleware that pauses the consumer during its first call, and then waits.
func pauseInside(t *testing.T, s stores, wait time.Duration) message.HandlerMiddleware {
	var once sync.Once
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			once.Do(func() {
				pauseBilling(t, s)
				time.Sleep(wait)
			})
			return next(msg)
		}
	}
}

func TestF1_AdmittedDeliveryStartsWithinTheBound(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddMiddleware(pauseOnError(func(_ *message.Message, err error) error {
				assert.NoError(t, err)
				return err
			}), pauseInside(t, s, 2*time.Second))
			r.AddConsumerHandler("billing", "orders", broker, runs.handle)
		})

		broker.Send("a", "b")
		time.Sleep(time.Minute)
		require.Equal(t, []string{"a"}, runs.list())
		require.Equal(t, inboxstore.Stored{Waiting: 1}, pauseStored(t, s))
	})
}

func TestF1_StoppedMessageIsKeptWhateverAMiddlewareDoes(t *testing.T) {
	poison, err := wmmiddleware.PoisonQueue(gochannel.NewGoChannel(gochannel.Config{}, watermill.NopLogger{}), "poison")
	require.NoError(t, err)

	for name, react := range map[string]message.HandlerMiddleware{
		"swallow":   pauseOnError(func(*message.Message, error) error { return nil }),
		"ack":       pauseOnError(func(msg *message.Message, _ error) error { msg.Ack(); return nil }),
		"replace":   pauseOnError(func(*message.Message, error) error { return errors.New("failed") }),
		"permanent": pauseOnError(func(_ *message.Message, err error) error { return middleware.Permanent(err) }),
		"poison":    poison,
		"retry":     wmmiddleware.Retry{MaxRetries: 2, InitialInterval: time.Second}.Middleware,
		"retry past the resume": func(next message.HandlerFunc) message.HandlerFunc {
			return pauseOnError(func(msg *message.Message, _ error) error {
				time.Sleep(11 * time.Second)
				_, err := next(msg)
				return err
			})(next)
		},
	} {
		for _, enable := range []router.Switch{router.On, router.Off} {
			t.Run(fmt.Sprint(name, ", inbox ", enable), func(t *testing.T) {
				onFakeClock(t, func(t *testing.T, s stores) {
					var runs pauseRuns
					broker := newPauseBroker(1)
					cfg := router.SubscriberConfig{EnableInbox: enable, Retry: router.Retry{Tries: 1}}
					if enable == router.On {
						cfg.Retry.MaxAttempts = 1
					}

					startPauseRouter(t, s, func(r *router.Router) {
						r.AddMiddleware(react, pauseInside(t, s, 5*time.Second))
						r.AddConsumerHandler("billing", "orders", router.Configure(broker, cfg), func(msg *message.Message) error {
							assert.Empty(t, msg.Metadata.Get(wmmiddleware.ReasonForPoisonedKey))
							return runs.handle(msg)
						})
					})

					broker.Send("a")
					time.Sleep(12 * time.Second)
					require.Empty(t, runs.list())

					pauseEnd(t, s)
					time.Sleep(10 * time.Second)
					require.Equal(t, []string{"a"}, runs.list())
					require.Equal(t, 1, broker.Acks())
					require.Zero(t, pauseStored(t, s))
				})
			})
		}
	}
}

func TestF1_HeldMessageStaysOutOfTheMiddlewaresDuringAnOutage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		remote := &pauseRemote{Store: s.inbox.(*inboxstore.Store)}
		s.inbox = remote
		remote.paused.Store(true)

		var runs pauseRuns
		var entered atomic.Int64
		broker := newPauseBroker(1)
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) { entered.Add(1); return next(msg) }
			})
			r.AddConsumerHandler("billing", "orders", router.Configure(broker, router.SubscriberConfig{EnableInbox: router.Off}), runs.handle)
		})

		broker.Send("a")
		remote.broken.Store(true)
		time.Sleep(20 * time.Second)
		require.Zero(t, entered.Load())

		remote.paused.Store(false)
		remote.broken.Store(false)
		runs.await(t, 1)
	})
}
