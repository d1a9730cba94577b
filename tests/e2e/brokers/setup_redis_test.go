package brokers

import (
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/redis/go-redis/v9"
)

func newRedisPublisher(options redis.Options, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return redisstream.NewPublisher(redisstream.PublisherConfig{Client: redis.NewClient(&options)}, logger)
}

func newRedisSubscriber(options redis.Options, group string, ackTimeout time.Duration, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	return redisstream.NewSubscriber(redisstream.SubscriberConfig{
		Client:        redis.NewClient(&options),
		ConsumerGroup: group,      // without a group, a restart skips unhandled messages
		MaxIdleTime:   ackTimeout, // another subscription then claims the message
		ClaimInterval: ackTimeout / 10,
	}, logger)
}
