//go:build release

package brokers

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// Without nats.ManualAck, the client acknowledges a message when the subscriber stops waiting for its handler.
func TestA5_NATSRedeliversAnUnacknowledgedMessage(t *testing.T) {
	t.Parallel()
	const topic = "orders_placed"
	address := startNATS(t).address
	require.NoError(t, createNATSConsumer(jetStream(t, address), topic, billing, 500*time.Millisecond, 1))

	publisher, err := newNATSPublisher(address, watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, publisher.Publish(topic, message.NewMessage("first", nil), message.NewMessage("second", nil)))
	require.NoError(t, publisher.Close())

	subscriber, err := newNATSSubscriber(address, billing, 10*time.Millisecond, watermill.NopLogger{})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()
	messages, err := subscriber.Subscribe(t.Context(), topic)
	require.NoError(t, err)
	for range 2 {
		msg := testutil.Receive(t, "a delivery", messages, testutil.Within(patience))
		require.Equal(t, "first", msg.UUID, "the first message was acknowledged without being handled")
	}
}
