//go:build release

package brokers

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// Each subscriber and publisher closes the client, so every Close after the first fails.
func TestShutdownWithASharedRedisClient(t *testing.T) {
	s := newService(t, "redis", transports["redis"].start(t), patience, 1)
	client, err := redisClient(s.address)
	require.NoError(t, err)
	publisher, err := redisstream.NewPublisher(redisstream.PublisherConfig{Client: client}, s.log)
	require.NoError(t, err)

	work := s.work()
	r, err := router.New(router.Config{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: publisher, Forwarder: s.forwarder}, s.log)
	require.NoError(t, err)

	for group, handle := range map[string]message.HandlerFunc{
		billing: func(msg *message.Message) ([]*message.Message, error) { return nil, s.handle(0, msg) },
		"audit": func(*message.Message) ([]*message.Message, error) { return nil, nil },
	} {
		subscriber, err := redisstream.NewSubscriber(redisstream.SubscriberConfig{Client: client, ConsumerGroup: group}, s.log)
		require.NoError(t, err)
		r.AddHandler(group, s.topic, subscriber, "unused", publisher, handle)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)

	s.stage("", "order")
	s.awaitHandled(1)
	cancel()

	require.NoError(t, running.Wait())
	require.True(t, s.log.Has("error", "subscriber_close_failed", "client is closed"), s.recentLog())
}
