package subscriber_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// A subscriber replaces finished messages before it runs short, but never leases more than 2×Batch.
func TestSubscriberRefillsWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batch = 16
		store := inboxstore.New(testdb.New(t).Work)
		for i := range 10 * batch {
			envelope := outboxstore.Envelope{Message: message.NewMessage(strconv.Itoa(i), nil)}
			_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope})
			require.NoError(t, err)
		}

		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{
			Batch:        batch,
			Workers:      10 * batch,
			CloseTimeout: time.Second,
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, subscriber.Close()) }()

		messages, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)

		var open []*message.Message
		for range 3 * batch {
			open = append(open, receiveAvailable(messages)...)

			require.Greater(t, len(open), 3*batch/2-batch/8)
			require.LessOrEqual(t, len(open), 2*batch)

			open[0].Ack()
			open = open[1:]
		}

		for _, msg := range open {
			msg.Ack()
		}
	})
}

// receiveAvailable returns the messages that arrive while the fake clock stands still, so that no timer helps.
func receiveAvailable(messages <-chan *message.Message) (received []*message.Message) {
	for {
		synctest.Wait()

		select {
		case msg := <-messages:
			received = append(received, msg)
		default:
			return received
		}
	}
}
