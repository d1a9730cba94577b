//go:build extended

package amqp_test

import (
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// With InFlight set to 1, order is preserved even if a message is requeued or the connection is lost
// while it is being handled.
func TestOneAtATimeKeepsTheOrder(t *testing.T) {
	url := servicetest.AMQPURL(t)
	proxy, through := proxytest.NewURL(t, url)
	channel := bare(t, url)
	queue := topic()
	declare(t, channel, queue)
	fill(t, channel, queue, 4)
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(through), InFlight: 1})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	nextDelivery(t, in).Nack()

	slow := nextDelivery(t, in)
	require.Equal(t, "m0", slow.UUID, "it was put back")

	proxy.Cut()
	awaitReady(t, channel, queue, 4)

	proxy.Restore(t)
	awaitReady(t, channel, queue, 3) // the first message is delivered again

	select {
	case msg := <-in:
		require.Fail(t, "two at a time", msg.UUID)
	case <-time.After(50 * time.Millisecond):
	}

	slow.Ack()
	for _, id := range []string{"m0", "m1", "m2", "m3"} {
		msg := nextDelivery(t, in)
		require.Equal(t, id, msg.UUID)
		msg.Ack()
	}

	require.NoError(t, s.Close())
	drained(t, channel, queue)
}
