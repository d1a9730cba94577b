package amqp_test

import (
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// quorum declares a quorum queue with the given delivery limit.
func quorum(t *testing.T, cfg *wmamqp.Config, limit int) (channel *amqp.Channel, queue string) {
	cfg.Queue.Arguments = amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(limit)}
	channel = bare(t, cfg.Connection.AmqpURI)
	queue = topic()
	_, err := channel.QueueDeclare(queue, true, false, false, false, cfg.Queue.Arguments)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })
	return channel, queue
}

// counts fetches n messages from a queue and returns their delivery counts.
func counts(t *testing.T, channel *amqp.Channel, queue string, n int) (all []int64) {
	t.Helper()

	testutil.EventuallyEqual(t, "the remaining messages", n, func() int {
		d, there, err := channel.Get(queue, false)
		require.NoError(t, err)
		if there {
			count, _ := d.Headers["x-delivery-count"].(int64)
			all = append(all, count)
		}
		return len(all)
	}, promptly, testutil.Every(time.Millisecond))

	return all
}

// A20: a restart adds at most one to a waiting message's delivery count, even if the closing router requeues the
// message. Ten restarts therefore lose nothing.
func TestA20_RestartsSpendTheLimitOnceEach(t *testing.T) {
	const messages, restarts = 40, 10
	for name, begun := range map[string]bool{"none was taken": false, "one was given back": true} {
		t.Run(name, func(t *testing.T) {
			cfg := queueConfig(t)
			channel, queue := quorum(t, &cfg, 20)
			fill(t, channel, queue, messages)

			for range restarts {
				s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, InFlight: 16}, nil)
				require.NoError(t, err)
				in, err := s.Subscribe(t.Context(), queue)
				require.NoError(t, err)
				awaitReady(t, channel, queue, messages-32)

				if begun {
					s.GiveBack(nextDelivery(t, in))
				}

				require.NoError(t, s.Close())
				awaitReady(t, channel, queue, messages)
			}

			for _, count := range counts(t, channel, queue, messages) {
				require.LessOrEqual(t, count, int64(restarts))
			}
		})
	}
}

// A4: a quorum queue adds a non-string header to a redelivered message, which watermill-amqp's marshalers cannot read.
// The subscriber must still deliver the message.
func TestA4_RedeliveriesWithMarshalersOfWatermill(t *testing.T) {
	hook := func(p amqp.Publishing) amqp.Publishing { p.ContentType = "application/json"; return p }
	for name, marshaler := range map[string]wmamqp.Marshaler{
		"default with a hook":            wmamqp.DefaultMarshaler{PostprocessPublishing: hook, MessageUUIDHeaderKey: "own"},
		"default with a hook, a pointer": &wmamqp.DefaultMarshaler{PostprocessPublishing: hook},
		"correlating":                    wmamqp.CorrelatingMarshaler{PostprocessPublishing: hook},
		"correlating, a pointer":         &wmamqp.CorrelatingMarshaler{PostprocessPublishing: hook},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := queueConfig(t)
			cfg.Marshaler = marshaler
			_, queue := quorum(t, &cfg, 20)
			in, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}).Subscribe(t.Context(), queue)
			require.NoError(t, err)

			p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
			sent := message.NewMessage("order-1", []byte("{}"))
			sent.Metadata.Set("trace", "1")

			for range 2 { // the second round republishes the received message
				require.NoError(t, p.Publish(queue, sent))
				nextDelivery(t, in).Nack()
				again := nextDelivery(t, in)
				require.Equal(t, "order-1", again.UUID)
				require.Equal(t, "application/json", again.Metadata[rabbitmq.MetadataContentType])
				require.Equal(t, "1", again.Metadata["trace"])
				require.Equal(t, "1", again.Metadata["x-delivery-count"])
				require.True(t, rabbitmq.Redelivered(again))

				again.Ack()
				sent = again.Copy()
			}
		})
	}
}
