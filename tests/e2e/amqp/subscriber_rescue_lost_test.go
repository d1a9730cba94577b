package amqp_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// signalingMarshaler reports each delivery that the subscriber takes from the AMQP driver.
type signalingMarshaler struct {
	rabbitmq.Marshaler
	taken chan struct{}
}

func (m signalingMarshaler) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	m.taken <- struct{}{}
	return m.Marshaler.Unmarshal(d)
}

// The driver discards its buffered deliveries with a lost channel. If rescues waited there for a
// slot, each reconnect would store the same first messages, until the broker dropped the others.
func TestA23_PrefetchedMessagesAreRescuedAfterALostChannel(t *testing.T) {
	q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(2)})
	ids := series("a", 4)
	q.publish(ids...)
	crash(t, q.cfg.Connection.AmqpURI, q.name, len(ids))
	proxy := q.useProxy()
	taken := make(chan struct{}, len(ids))
	q.cfg.Marshaler = signalingMarshaler{taken: taken}
	s := newSubscriber(t, q.cfg)
	ctx, _ := asRouter(t.Context(), true)
	in, err := s.Subscribe(ctx, q.name)
	require.NoError(t, err)

	for range ids {
		testutil.Receive(t, "the subscriber to take a message", taken, promptly)
	}

	proxy.Cut()
	testutil.Eventually(t, "a failing Ping", func() bool {
		return s.Ping(t.Context()) != nil
	}, promptly, testutil.Every(time.Millisecond))

	var rescued []string
	for range ids {
		msg := nextDelivery(t, in)
		require.True(t, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
		rescued = append(rescued, msg.UUID)
		msg.Ack()
	}

	require.ElementsMatch(t, ids, rescued)
}
