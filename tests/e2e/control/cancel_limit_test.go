//go:build extended

package control_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// limitedBroker declares an in-flight limit of one message.
type limitedBroker struct{ *pauseBroker }

func (limitedBroker) InFlight() int { return 1 }

func TestF3_CancelAtTheInFlightLimitIsNoFailure(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		broker := newPauseBroker(1)
		log := watermill.NewCaptureLogger()
		r, err := router.New(router.Config{Inbox: s.inbox}, log)
		require.NoError(t, err)

		// The limit includes the middlewares. A handler would block the test's writes with its transaction.
		r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				time.Sleep(5 * time.Second)
				return next(msg)
			}
		})

		var started startLog
		r.AddConsumerHandler(f.consumer, "orders", limitedBroker{broker}, func(msg *message.Message) error {
			started.add(msg.UUID)
			return nil
		})

		testutil.Run(t, r)
		broker.Send("busy")
		time.Sleep(time.Second)
		f.accept("canceled", "account", 0)
		f.accept("next", "account", 0)
		time.Sleep(time.Second)
		f.cancel(t.Context(), "canceled", true, inbox.StateCanceled)

		f.awaitState("next", inbox.StateHandled)
		require.Equal(t, []string{"busy", "next"}, started.get())
		require.Empty(t, log.Captured()[watermill.ErrorLogLevel])
	})
}
