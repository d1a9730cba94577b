package router_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// accept puts a message into the durable inbox, without the broker.
func (b *bench) accept(t *testing.T, consumer, id string) {
	t.Helper()
	_, err := b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: consumer, Message: message.NewMessage(id, []byte("{}")),
	})
	require.NoError(t, err)
}

// B4: a handler receives both accepted messages and broker messages, each once. Both kinds have the same handler
// name and topics in their context.
func TestB4_HandlerGetsAcceptedMessagesToo(t *testing.T) {
	b := newBench(t)
	got := make(chan string, 10)
	b.AddHandler("billing", "orders", b.subscriber(), "charged", nil,
		func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			topics := message.SubscribeTopicFromCtx(ctx) + " " + message.PublishTopicFromCtx(ctx)
			got <- msg.UUID + " " + message.HandlerNameFromCtx(ctx) + " " + topics
			return nil, nil
		})

	stop := testutil.Run(t, b)
	b.accept(t, "billing", "accepted")
	require.Equal(t, "accepted billing orders charged", testutil.Receive(t, "a handled message", got))

	b.publish(t, "orders", "accepted") // a duplicate from the broker
	b.publish(t, "orders", "delivered")
	require.Equal(t, "delivered billing orders charged", testutil.Receive(t, "a handled message", got))

	b.accept(t, "billing", "delivered") // an accepted duplicate of the broker's message
	b.accept(t, "billing", "last")
	require.Equal(t, "last billing orders charged", testutil.Receive(t, "a handled message", got))

	stop()
	require.Empty(t, got)

	stored := b.storedCounts(t, "billing")
	require.Equal(t, inboxstore.Stored{}, stored)
}

// B4, A5: an accepted message is retried after its handler fails.
func TestB4_AcceptedMessageOfAFailedHandlerComesAgain(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.Retry.Pauses = []time.Duration{time.Millisecond, time.Millisecond} })
	var tries atomic.Int32
	handled := make(chan string, 1)
	b.AddConsumerHandler("billing", "orders", b.subscriber(), func(msg *message.Message) error {
		if tries.Add(1) < 3 {
			return errors.New("not yet")
		}
		handled <- msg.UUID
		return nil
	})

	stop := testutil.Run(t, b)
	b.accept(t, "billing", "a")
	require.Equal(t, "a", testutil.Receive(t, "a handled message", handled))

	stop()
	require.Equal(t, int32(3), tries.Load())
}

// A13: with EnableAccepted off, accepted messages stay in the inbox.
func TestA13_DeliveryOfAcceptedMessagesCanBeOff(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.EnableAccepted = router.Off })
	got := make(chan string, 1)
	b.AddConsumerHandler("billing", "orders", b.subscriber(), sendIDTo(got))

	stop := testutil.Run(t, b)
	b.accept(t, "billing", "accepted")
	b.publish(t, "orders", "delivered")
	require.Equal(t, "delivered", testutil.Receive(t, "a handled message", got))

	stop()
	stored := b.storedCounts(t, "billing")
	require.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
}

// A4, B6: a dead-lettered accepted message does not count as processed, so republishing it with the same ID runs the
// handler.
func TestA4_B6_AcceptedMessageFromTheDeadLetterTopic(t *testing.T) {
	for _, mode := range []router.Mode{router.Transactional, router.Leased} {
		t.Run(mode.String(), func(t *testing.T) {
			b := newBench(t, func(c *router.Config) {
				c.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: c.Publisher}
			})
			letters, err := b.broker.Subscribe(t.Context(), "dead")
			require.NoError(t, err)

			handled := make(chan string, 1)
			subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{Mode: mode})
			b.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
				if string(msg.Payload) != "fixed" {
					return errors.New("planned")
				}
				handled <- msg.UUID
				return nil
			})

			stop := testutil.Run(t, b)
			b.accept(t, "billing", "a")
			letter := testutil.Receive(t, "the dead letter", letters)
			letter.Ack()
			testutil.EventuallyEqual(t, "the accepted message to be dead", inboxstore.Stored{Dead: 1},
				func() inboxstore.Stored {
					return b.storedCounts(t, "billing")
				})

			require.NoError(t, b.broker.Publish("orders", message.NewMessage(letter.UUID, []byte("fixed"))))
			require.Equal(t, "a", testutil.Receive(t, "a handled message", handled))

			stop()
		})
	}
}
