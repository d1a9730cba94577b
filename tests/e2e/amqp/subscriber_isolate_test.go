package amqp_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// poison publishes a message with more headers than the Go driver can read.
func poison(t *testing.T, channel *amqp.Channel, queue string) {
	headers := amqp.Table{}
	for i := range 8193 {
		headers[fmt.Sprint(i)] = nil
	}
	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{Headers: headers}))
}

// A4: an unreadable message does not prevent subscriptions to other queues from starting.
func TestA4_UnreadableMessageAtTheStart(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	queues := []string{topic(), topic(), topic()}
	for _, queue := range queues {
		declare(t, channel, queue)
	}

	poison(t, channel, queues[0])

	for range 5 {
		s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, nil)
		require.NoError(t, err)

		var in <-chan *message.Message
		for _, queue := range queues {
			in, err = s.Subscribe(t.Context(), queue)
			require.NoError(t, err)
		}

		fill(t, channel, queues[2], 1)
		nextDelivery(t, in).Ack()
		require.NoError(t, s.Close())
	}
}

// A4: each lost connection raises the delivery count of all messages in flight. An unreadable message must not push the
// others over the queue's delivery limit.
func TestA4_UnreadableMessageSparesItsNeighbours(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	queue := topic()
	cfg.Queue.Arguments = amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(3)}
	_, err := channel.QueueDeclare(queue, true, false, false, false, cfg.Queue.Arguments)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

	poison(t, channel, queue)
	const n = 100
	fill(t, channel, queue, n)
	in, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}).Subscribe(t.Context(), queue)
	require.NoError(t, err)

	handled := map[string]bool{}
	for len(handled) < n {
		msg := nextDelivery(t, in)
		handled[msg.UUID] = true
		msg.Ack()
	}
}

// A4: a message that the Go driver cannot read closes the connection. Only its queue is blocked, and
// the log names that queue.
func TestA4_UnreadableMessageHoldsUpItsQueueAlone(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	unreadable := topic()
	healthy := topic()
	declare(t, channel, unreadable)
	declare(t, channel, healthy)
	log := testlog.New()
	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })

	unread, err := s.Subscribe(t.Context(), unreadable)
	require.NoError(t, err)
	in, err := s.Subscribe(t.Context(), healthy)
	require.NoError(t, err)

	poison(t, channel, unreadable)
	testutil.Eventually(t, "the report of the unreadable message", func() bool {
		return log.Has("error", "at the head of this queue", unreadable)
	}, promptly, testutil.Showing(log.String))
	require.False(t, log.Has("error", "at the head of this queue", healthy), "%s", log)

	losses := log.Count("error", "at the head of this queue", unreadable)
	for range 20 { // while the unreadable queue keeps failing
		fill(t, channel, healthy, 1)
		nextDelivery(t, in).Ack()
	}

	testutil.Eventually(t, "another report of the unreadable message", func() bool {
		return log.Count("error", "at the head of this queue", unreadable) > losses
	}, promptly, testutil.Showing(log.String))

	require.False(t, log.Has("error", "has stopped", healthy), "%s", log)

	_, err = channel.QueuePurge(unreadable, false)
	require.NoError(t, err)

	// The purge removes the message only between two deliveries.
	testutil.Eventually(t, "a delivery from the purged queue", func() bool {
		_, err = channel.QueuePurge(unreadable, false)
		require.NoError(t, err)
		fill(t, channel, unreadable, 1)

		select {
		case msg := <-unread:
			msg.Ack()
			return true
		case <-time.After(time.Second):
			return false
		}
	}, promptly, testutil.Showing(log.String))

	// The queue eventually delivers several messages at a time again.
	testutil.Eventually(t, "two deliveries at a time", func() bool {
		fill(t, channel, unreadable, 2)
		first := nextDelivery(t, unread)
		defer first.Ack()

		select {
		case second := <-unread:
			second.Ack()
			return true
		case <-time.After(100 * time.Millisecond):
			return false
		}
	}, promptly, testutil.Showing(log.String))
}
