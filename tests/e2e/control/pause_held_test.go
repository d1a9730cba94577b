//go:build extended

package control_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// pauseDiscarding is a subscriber whose nacks remove the message, as with NoRequeueOnNack.
type pauseDiscarding struct{ fake.SubscriberFunc }

func (pauseDiscarding) DeadLetters(int) bool { return true }

func TestF1_UnknownSubscriberGetsNoNacks(t *testing.T) {
	for _, name := range []string{"router", "chain"} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				broker := newPauseBroker(1)
				ids := pauseIDs(3)
				pauseBilling(t, s)

				if subscriber := fake.SubscriberFunc(broker.Subscribe); name == "chain" {
					startPauseChain(t, s, subscriber, "orders", middleware.RetryPolicy{}, runs.handle)
				} else {
					startPauseRouter(t, s, func(r *router.Router) { r.AddConsumerHandler("billing", "orders", subscriber, runs.handle) })
				}

				broker.Send(ids...)
				time.Sleep(time.Minute)
				require.Empty(t, runs.list())
				require.Zero(t, broker.Nacks())

				pauseEnd(t, s)
				require.Equal(t, ids, runs.await(t, len(ids)))
			})
		})
	}
}

func TestF1_ShutdownStoresAMessageThatANackWouldDiscard(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{"unknown order": {}, "EnableAccepted off": {EnableAccepted: router.Off}} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				broker := newPauseBroker(1)
				start := func(cfg router.SubscriberConfig) pauseRouter {
					return startPauseRouter(t, s, func(r *router.Router) {
						r.AddConsumerHandler("billing", "orders", router.Configure(pauseDiscarding{broker.Subscribe}, cfg), runs.handle)
					})
				}

				pauseBilling(t, s)
				r := start(cfg)
				broker.Send("a")
				time.Sleep(30 * time.Second)

				r.stop()
				require.Zero(t, broker.Nacks())
				require.Equal(t, 1, r.logged("paused_message_stored_at_shutdown"))

				pauseEnd(t, s)
				start(router.SubscriberConfig{})
				require.Equal(t, []string{"a"}, runs.await(t, 1))
			})
		})
	}
}
