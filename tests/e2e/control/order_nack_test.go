//go:build extended

package control_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestF1_PausedBacklogOvertakesANackedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		a.failing.Store("nacked")
		pauseBilling(t, s)

		startPauseRouter(t, s, func(r *router.Router) {
			cfg := router.SubscriberConfig{Ordered: router.Off, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}}
			r.AddConsumerHandler("billing", "orders", router.Configure(shortHold{a.broker}, cfg), func(msg *message.Message) error {
				if a.failing.Load() == msg.UUID {
					msg.Nack()
					return nil
				}
				return a.handle(msg)
			})
		})

		a.awaitStored(3, "nacked", "a", "b")
		pauseEnd(t, s)
		require.Equal(t, []string{"a", "b"}, a.await(t, 2))

		a.heal("nacked")
		require.Equal(t, []string{"a", "b", "nacked"}, a.await(t, 3))
	})
}
