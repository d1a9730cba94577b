package brokers

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

// Without nats.ManualAck, the client acknowledges a message when the subscriber stops waiting for its handler.
func TestA5_NATSRedeliversAnUnacknowledgedMessage(t *testing.T) {
	t.Parallel()
	const topic = "orders_placed"
	address := natsServer(t)
	prepareNATS(t, address, topic, billing)
	js := jetStream(t, address)
	info, err := js.ConsumerInfo(topic, billing)
	require.NoError(t, err)
	info.Config.AckWait, info.Config.MaxAckPending = 500*time.Millisecond, 1
	_, err = js.UpdateConsumer(topic, &info.Config)
	require.NoError(t, err)

	publisher, err := natsPublisher(address, watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, publisher.Publish(topic, message.NewMessage("first", nil), message.NewMessage("second", nil)))
	require.NoError(t, publisher.Close())

	cfg := natsSubscriberConfig(address, billing)
	cfg.AckWaitTimeout = 10 * time.Millisecond
	subscriber, err := wmnats.NewSubscriber(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()
	messages, err := subscriber.Subscribe(t.Context(), topic)
	require.NoError(t, err)
	for range 2 {
		select {
		case msg := <-messages:
			require.Equal(t, "first", msg.UUID, "the first message was acknowledged without being handled")
		case <-time.After(patience):
			t.Fatal("no delivery")
		}
	}
}
