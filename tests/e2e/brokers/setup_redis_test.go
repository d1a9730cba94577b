//go:build release

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - Publish returns as soon as Redis has the message in memory, and the outbox then marks it as
//     published.
//   - A subscription handles one message at a time. router.Parallel adds concurrency.
//   - Nacked messages are redelivered immediately. After MaxIdleTime (60 s by default), another
//     subscription claims an unacked message. The running handler is not canceled. The second
//     delivery waits for it, and its subscription handles nothing else meanwhile.
//   - If an undecodable message ends the subscription, the router logs "Subscription has ended by
//     itself".
//   - Closing a publisher or subscriber closes its client. Those of one router can share a client.
//     The router then logs a harmless "redis: client is closed" at shutdown.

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
