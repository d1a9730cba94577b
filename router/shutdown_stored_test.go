package router_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
)

// slowGiveBack delays the router after its nack of an unhandled message, until the inbox has ended that delivery. The
// inbox thus sees the nack before the router cancels the subscription.
type slowGiveBack struct{ message.Subscriber }

func (slowGiveBack) GiveBack(msg *message.Message) {
	msg.Nack()
	<-msg.Context().Done()
}

func TestA20_UnhandledStoredMessageHasNotFailed(t *testing.T) {
	subscribers := map[string]func(*testing.T, *bench) message.Subscriber{
		"broker":           func(_ *testing.T, b *bench) message.Subscriber { return b.subscriber() },
		"inbox subscriber": func(t *testing.T, b *bench) message.Subscriber { return b.inboxSubscriber(t, "billing") },
	}
	endings := map[string]func(*testing.T, *bench, *message.Handler){
		"router closes": func(t *testing.T, b *bench, _ *message.Handler) { require.NoError(t, b.Close()) },
		"handler stops": func(_ *testing.T, _ *bench, h *message.Handler) {
			h.Stop()
			<-h.Stopped()
		},
	}

	for kind, newSubscriber := range subscribers {
		for ending, end := range endings {
			t.Run(kind+"/"+ending, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newBench(t)
					handler := b.AddConsumerHandler("billing", "orders", slowGiveBack{newSubscriber(t, b)}, doNothing)

					// While the decorator holds one message, the router cannot pass on the other.
					b.AddSubscriberDecorators(fake.Relay(func(msg *message.Message, out chan<- *message.Message) {
						time.Sleep(5 * time.Second)
						out <- msg
					}))

					_, err := b.inbox.AcceptOwn(t.Context(), billingEnvelope("a"), billingEnvelope("b"))
					require.NoError(t, err)
					_, err = startInBubble(t, b.Router)
					require.NoError(t, err)

					end(t, b, handler)
					synctest.Wait()

					stored, err := b.inbox.Stored(t.Context(), "billing")
					require.NoError(t, err)
					assert.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
					assert.False(t, b.log.Has("error", "inbox_message_rejected"), b.log)
				})
			})
		}
	}
}

// The router nacks only the messages of its own subscriptions, so any other nack during a shutdown is a failure.
func TestA20_NackOfAHandlersOwnSubscriptionStillFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		_, err := b.inbox.AcceptOwn(t.Context(), billingEnvelope("a"))
		require.NoError(t, err)

		own, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Logger: b.log})
		require.NoError(t, err)

		queue := fake.NewQueue(1, 1)
		queue.Send("order")

		b.AddConsumerHandler("relay", "orders", inLeasedMode(queue), func(msg *message.Message) error {
			messages, err := own.Subscribe(msg.Context(), "billing")
			if err != nil {
				return err
			}
			accepted := <-messages

			time.Sleep(5 * time.Second) // the router begins to close
			accepted.Nack()
			<-accepted.Context().Done()

			return own.Close()
		})

		stop, err := startInBubble(t, b.Router)
		require.NoError(t, err)
		require.NoError(t, stop())

		assert.True(t, b.log.Has("error", "inbox_message_rejected"), b.log)
	})
}

func billingEnvelope(id string) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage(id, nil)}
}
