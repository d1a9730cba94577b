//go:build release

package brokers

import (
	"context"
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func init() {
	logging.Disable() // go-redis prints every failed dial of an outage

	transports["redis"] = transport{
		start:        func(t *testing.T) broker { return broker{address: servicetest.RedisURL(t)} },
		startPrivate: startPrivateRedis,
		publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
			options, err := redis.ParseURL(address)
			if err != nil {
				return nil, err
			}
			return newRedisPublisher(*options, logger)
		},
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			options, err := redis.ParseURL(s.address)
			if err != nil {
				return nil, err
			}
			return newRedisSubscriber(*options, s.group, s.ackTimeout, logger)
		},
		prepare: prepareRedis, left: leftInRedis,
	}
}

func startPrivateRedis(t *testing.T) broker {
	servicetest.RedisURL(t) // skips a run without servers
	running, err := services.Start(context.Background(), services.Options{Only: []string{"redis"}, Private: true})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, running.Stop()) })
	return killable(t, running.Server("redis"))
}

func redisClient(address string) (*redis.Client, error) {
	options, err := redis.ParseURL(address)
	if err != nil {
		return nil, err
	}
	return redis.NewClient(options), nil
}

// prepareRedis creates the group, so that leftInRedis works before the first subscription.
func prepareRedis(t *testing.T, s subscription) {
	client, err := redisClient(s.address)
	require.NoError(t, err)
	require.NoError(t, client.XGroupCreateMkStream(t.Context(), s.topic, s.group, "0").Err())
	t.Cleanup(func() {
		require.NoError(t, client.Del(context.Background(), s.topic).Err())
		require.NoError(t, client.Close())
	})
}

func leftInRedis(t *testing.T, s subscription) int {
	client, err := redisClient(s.address)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	groups, err := client.XInfoGroups(t.Context(), s.topic).Result()
	require.NoError(t, err)
	i := slices.IndexFunc(groups, func(group redis.XInfoGroup) bool { return group.Name == s.group })
	return int(groups[i].Pending + groups[i].Lag)
}
