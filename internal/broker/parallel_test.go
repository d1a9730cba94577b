package broker_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// embeddingWrapper inherits WithInFlight, which returns the embedded subscriber.
type embeddingWrapper struct{ *rabbitmq.Subscriber }

func TestParallelRejectsAWrapperThatEmbedsItsSubscriber(t *testing.T) {
	cfg := rabbitmq.SubscriberConfig{Config: amqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")}
	inner, err := rabbitmq.NewSubscriber(cfg, nil)
	require.NoError(t, err)
	require.NoError(t, inner.Close()) // so that it never connects

	parallel, err := broker.Parallel(embeddingWrapper{inner}, 4)
	require.ErrorContains(t, err, "remove Parallel, and give the handler its own subscriber with InFlight 4")

	_, subscribeErr := parallel.Subscribe(t.Context(), "orders")
	require.Equal(t, err, subscribeErr)
}
