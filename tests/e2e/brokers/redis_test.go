package brokers

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

func TestA4_C5_RedisStreams(t *testing.T) {
	t.Parallel()
	exactlyOnce(t, "redis", servicetest.RedisURL(t), 2)
}

func init() {
	transports["redis"] = transport{publisher: redisPublisher, subscriber: redisSubscriber, prepare: prepareRedis, left: leftInRedis}
}

func redisClient(address string) (*redis.Client, error) {
	options, err := redis.ParseURL(address)
	if err != nil {
		return nil, err
	}
	return redis.NewClient(options), nil
}

func redisPublisher(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	client, err := redisClient(address)
	if err != nil {
		return nil, err
	}
	return redisstream.NewPublisher(redisstream.PublisherConfig{Client: client}, logger)
}

func redisSubscriber(address, consumer string, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	client, err := redisClient(address) // the subscriber closes it
	if err != nil {
		return nil, err
	}
	subscriber, err := redisstream.NewSubscriber(redisstream.SubscriberConfig{
		Client: client, ConsumerGroup: consumer, MaxIdleTime: 5 * time.Second, ClaimInterval: time.Second,
	}, logger)
	return router.Parallel(subscriber, 4), err
}

// prepareRedis makes the group, which a subscription does too.
func prepareRedis(t *testing.T, address, topic, consumer string) {
	client, err := redisClient(address)
	require.NoError(t, err)
	require.NoError(t, client.XGroupCreateMkStream(t.Context(), topic, consumer, "0").Err())
	t.Cleanup(func() {
		require.NoError(t, client.Del(context.Background(), topic).Err())
		require.NoError(t, client.Close())
	})
}

func leftInRedis(t *testing.T, address, topic, consumer string) int {
	client, err := redisClient(address)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	groups, err := client.XInfoGroups(t.Context(), topic).Result()
	require.NoError(t, err)
	i := slices.IndexFunc(groups, func(group redis.XInfoGroup) bool { return group.Name == consumer })
	return int(groups[i].Pending + groups[i].Lag)
}
