package broker_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// B6: a subscriber whose configuration leaves failed messages to the broker is detected.
func TestB6_BrokerThatTakesFailedMessagesAway(t *testing.T) {
	limit := func(n any) amqp.Table { return amqp.Table{"x-delivery-limit": n, "x-dead-letter-exchange": ""} }
	for _, test := range []struct {
		noRequeue bool
		arguments amqp.Table
		want      bool
	}{
		{false, nil, false}, {true, nil, true}, {false, limit(int64(20)), false}, {false, limit(int32(3)), true}, {false, limit(uint8(3)), true},
		{false, limit("3"), false}, {false, amqp.Table{"x-delivery-limit": 3}, false},
	} {
		cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
		cfg.Consume.NoRequeueOnNack = test.noRequeue
		cfg.Queue.Arguments = test.arguments
		s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, watermill.NopLogger{})
		require.NoError(t, err)
		assert.Equal(t, test.want, deadLetters(s), "%+v", test)
		assert.Equal(t, test.want, deadLetters(s.WithInFlight(1)), "%+v", test)
	}

	assert.False(t, deadLetters(nil))

	for _, noRequeue := range []bool{false, true} {
		cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
		cfg.Consume.NoRequeueOnNack = noRequeue
		theirs, err := wmamqp.NewSubscriberWithConnection(cfg, watermill.NopLogger{}, &wmamqp.ConnectionWrapper{})
		require.NoError(t, err)
		assert.Equal(t, noRequeue, deadLetters(theirs))

		wrapped := broker.Inspect("orders", 5, struct{ message.Subscriber }{theirs})
		assert.Equal(t, []bool{false, noRequeue, noRequeue}, []bool{wrapped.DeadLetters, wrapped.WrapsDeadLetters, len(wrapped.Warnings) == 1})
		assert.Equal(t, noRequeue, deadLetters(parallel(t, theirs, 4)))
	}
}

func deadLetters(s message.Subscriber) bool { return broker.Inspect("orders", 5, s).DeadLetters }

func parallel(t *testing.T, s message.Subscriber, n int) message.Subscriber {
	merged, err := broker.Parallel(s, n)
	require.NoError(t, err)
	return merged
}

// A16: a wrapper can add the messages of other subscribers, with their transactions and partitions.
func TestA16_WrappedSubscriberHasNoPlainContexts(t *testing.T) {
	cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
	ours, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, watermill.NopLogger{})
	require.NoError(t, err)
	theirs, err := wmamqp.NewSubscriberWithConnection(cfg, watermill.NopLogger{}, &wmamqp.ConnectionWrapper{})
	require.NoError(t, err)

	for _, s := range []message.Subscriber{ours, theirs} {
		assert.True(t, broker.Inspect("orders", 1, s).LacksForeignContextValues)
		assert.False(t, broker.Inspect("orders", 1, struct{ message.Subscriber }{s}).LacksForeignContextValues)
	}

	assert.False(t, broker.Inspect("orders", 1, broker.NamedSubscriber("amqp.Subscriber")).LacksForeignContextValues)
}
