//go:build extended

package throttle

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// The failed try stores a success under the intake's name, which must end when the completion commits.
func TestB14_B18_RetriedCompletionOfAnIntakeKeepsTheTargetsHook(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		var completions, hooks atomic.Int32
		failOnce := func(context.Context) error {
			if completions.Add(1) == 1 {
				return errUnavailable
			}
			return nil
		}
		countHook := func(context.Context, inbox.Dead) error {
			hooks.Add(1)
			return nil
		}

		broker := gochannel.NewGoChannel(gochannel.Config{}, watermill.NopLogger{})
		intake := throttle.Intake(s.inbox, consumer, nil)
		s.serve(router.Config{OnDead: countHook}, func(r *router.Router) {
			leased := router.Configure(broker, router.SubscriberConfig{Mode: router.Leased})
			r.AddConsumerHandler("billing", "payments", leased, func(msg *message.Message) error {
				if err := intake(msg); err != nil {
					return err
				}
				return middleware.OnComplete(msg.Context(), failOnce)
			})
			r.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, oneAtATime), func(*message.Message) error {
				return middleware.Permanent(errUnavailable)
			})
		})

		require.NoError(t, broker.Publish("payments", message.NewMessage("1", nil)))

		s.awaitRows(1, "shop_stored WHERE state = 'dead'")
		require.EqualValues(t, 2, completions.Load())
		require.EqualValues(t, 1, hooks.Load())
	})
}
