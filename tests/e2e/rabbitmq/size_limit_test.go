//go:build release

package rabbitmq_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// C6: a message above the broker's size limit becomes dead, and its error gives the size and the limit.
func TestC6_MessageOverTheBrokersBound(t *testing.T) {
	t.Parallel()

	server := servicetest.PrivateRabbitMQ(t)

	// RabbitMQ 3 reads the limit from the application environment, and RabbitMQ 4 from a persistent term.
	out, err := server.Ctl(t.Context(), "eval", "application:set_env(rabbit, max_message_size, 1000), persistent_term:put(max_message_size, 1000).")
	require.NoError(t, err, out)
	db := fixture.NewPostgres(t)
	channel := fixture.AMQPChannel(t, server.URL)
	queue := fixture.QueueName()
	_, err = channel.QueueDeclare(queue, true, false, false, false, nil)
	require.NoError(t, err)

	store := fixture.NewOutbox(db)
	large := appendTo(t, store, queue, "large", 1001)
	small := appendTo(t, store, queue, "small", 1000)
	stop := fixture.StartForwarder(t, store, amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(server.URL)}), quick)
	testutil.EventuallyNoError(t, "a dead large message and a forwarded small one", func() error {
		largeState := large().State
		smallState := small().State
		if largeState != "dead" || smallState != "forwarded" {
			return fmt.Errorf("the large one is %s, and the small one is %s", largeState, smallState)
		}
		return nil
	}, testutil.Within(4*fixture.Timeout))

	stop()
	require.Contains(t, large().LastError, "1001")
	require.Contains(t, large().LastError, "1000")
	require.Zero(t, small().Rejections)
	require.Positive(t, depth(t, channel, queue), "twice, perhaps: it was in flight when the channel was closed because of the other one")
}
