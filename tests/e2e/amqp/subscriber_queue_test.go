//go:build extended

package amqp_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// Two handlers on one queue split its messages, which is rarely intended.
func TestSharedQueueIsReported(t *testing.T) {
	const warning = "subscriptions share this queue"
	log := testlog.New()
	queue := topic()
	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: queueConfig(t)}, log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	channel := bare(t, queueConfig(t).Connection.AmqpURI)
	declare(t, channel, queue)

	ctx, cancel := context.WithCancel(t.Context())
	first, err := s.Subscribe(ctx, queue)
	require.NoError(t, err)
	cancel()
	for range first { // wait for the channel to close
	}
	_, err = s.Subscribe(t.Context(), queue)
	require.NoError(t, err)
	require.False(t, log.Has("error", warning), "the first one has ended: %s", log)

	_, err = s.WithBatches(100).Subscribe(t.Context(), queue)
	require.NoError(t, err)
	require.Equal(t, 1, log.Count("error", warning, queue), "%s", log)

	// Sharing is also detected across subscribers, because most handlers have a separate subscriber.
	another, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: queueConfig(t)}, log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, another.Close()) })
	_, err = another.Subscribe(t.Context(), queue)
	require.NoError(t, err)
	require.Equal(t, 2, log.Count("error", warning, queue), "%s", log)
}
