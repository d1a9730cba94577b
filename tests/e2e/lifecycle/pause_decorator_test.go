//go:build extended

package lifecycle_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The dead-letter stage restores the undecoded payload after a failure. It must not do that for a delivery that continues after a pause.
func TestF1_HeldMessageKeepsItsDecodedPayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inboxstore.New(testdb.New(t).Work)
		source := newBroker()
		r, err := router.New(router.Config{
			Inbox: store, Retry: router.Retry{Tries: 2}, DeadLetter: router.DeadLetter{Topic: "dead", Publisher: &fake.Publisher{}},
		}, nil)
		require.NoError(t, err)

		r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(decode))

		// The pause is stored after the failed try, because the handler's transaction would block it.
		r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				produced, err := next(msg)
				if err != nil {
					_, pauseErr := store.Pause(t.Context(), inbox.Pause{Name: "billing"})
					assert.NoError(t, pauseErr)
				}
				return produced, err
			}
		})

		var payloads []string
		r.AddConsumerHandler("billing", "orders", source, func(msg *message.Message) error {
			payloads = append(payloads, string(msg.Payload))
			if len(payloads) > 1 {
				return nil
			}
			return errInjected
		})

		var sys system
		require.NoError(t, sys.launch(r))
		defer func() { require.NoError(t, sys.stop()) }()

		wait := background(func() error { return source.deliver(event{id: "m1", body: "text"}.forAccept(true), false) })
		time.Sleep(time.Second)
		_, err = store.Resume(t.Context(), "billing")
		require.NoError(t, err)

		require.NoError(t, wait())
		require.Equal(t, []string{"text", "text"}, payloads)
	})
}
