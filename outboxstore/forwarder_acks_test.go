package outboxstore_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/inprocess"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A manualChannel is a GoChannel whose handler of the topic "orders" acks only when the test does.
type manualChannel struct {
	fake.Subscriber
	receiver *inprocess.Receiver
	orders   fake.Publisher
	others   fake.Publisher
	unacked  chan *message.Message
}

func (c *manualChannel) Publish(topic string, messages ...*message.Message) error {
	if topic != "orders" {
		return c.others.Publish(topic, messages...)
	}

	for _, msg := range messages {
		c.receiver.Received(msg)
		c.unacked <- msg
	}
	return c.orders.Publish(topic, messages...)
}

// forwardToManualChannel forwards n messages of the topic "orders", and then one of another topic.
func forwardToManualChannel(t *testing.T, n int, key string) (c *manualChannel, store *outboxstore.Store, stop func()) {
	c = &manualChannel{unacked: make(chan *message.Message, n)}
	c.receiver = inprocess.Register(inprocess.Subscription{Topic: "orders", Layers: []message.Subscriber{c}})
	t.Cleanup(c.receiver.Unregister)

	var envelopes []outboxstore.Envelope
	for i := range n {
		envelopes = append(envelopes, outboxstore.Envelope{Topic: "orders", OrderingKey: key, Message: message.NewMessage(fmt.Sprint(i), nil)})
	}
	envelopes = append(envelopes, outboxstore.Envelope{Topic: "mail", Message: message.NewMessage("mail", nil)})

	store = newStore(t)
	_, err := store.AppendOwn(t.Context(), envelopes...)
	require.NoError(t, err)

	forwarder, err := outboxstore.NewForwarder(store, c, outboxstore.ForwarderConfig{Logger: watermill.NopLogger{}})
	require.NoError(t, err)
	return c, store, runForwarder(t, forwarder)
}

func rowsIn(t *testing.T, store *outboxstore.Store, state outboxstore.State) []outboxstore.Row {
	rows, err := store.List(t.Context(), outboxstore.Filter{Topic: "orders", State: state})
	require.NoError(t, err)
	return rows
}

func TestC5_RowStaysLeasedUntilItsAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, stop := forwardToManualChannel(t, 2, "")

		(<-c.unacked).Ack()
		time.Sleep(10 * time.Minute)

		require.Equal(t, 2, c.orders.Count(), "no message is repeated after PublishTimeout or the lease")
		require.Len(t, rowsIn(t, store, outboxstore.Forwarded), 1)
		require.Len(t, rowsIn(t, store, outboxstore.Leased), 1)

		stop()

		released := rowsIn(t, store, outboxstore.Pending)
		require.Len(t, released, 1)
		require.Zero(t, released[0].Rejections)
	})
}

func TestC7_NextMessageOfAKeyWaitsForTheAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, stop := forwardToManualChannel(t, 3, "account")
		defer stop()

		for i := range 3 {
			time.Sleep(5 * time.Minute)
			require.Equal(t, i+1, c.orders.Count())
			(<-c.unacked).Ack()
		}
		time.Sleep(time.Second)

		require.Equal(t, []string{"0", "1", "2"}, c.orders.IDs())
		require.Len(t, rowsIn(t, store, outboxstore.Forwarded), 3)
	})
}

func TestC5_UnackedBacklogIsLimitedAndBlocksNoOtherTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 2000
		c, store, stop := forwardToManualChannel(t, backlog, "")
		defer stop()

		time.Sleep(10 * time.Second)

		require.Equal(t, 1, c.others.Count())
		require.Less(t, c.orders.Count(), 1500)

		for range backlog {
			(<-c.unacked).Ack()
		}
		time.Sleep(time.Second)

		require.Equal(t, backlog, c.orders.Count())
		stats, err := store.Stats(t.Context())
		require.NoError(t, err)
		require.Zero(t, stats)
	})
}
