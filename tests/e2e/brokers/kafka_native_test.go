//go:build release

package brokers

import (
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/router/kafka"
)

// Package router/kafka is safe with its defaults, so it has no setup file. The options only shorten rebalances.
func init() {
	transports["kafka_native"] = transport{
		start: startKafka, startPrivate: startPrivateKafka,
		publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
			return kafka.NewPublisher(kafka.PublisherConfig{Brokers: strings.Split(address, ",")}, logger)
		},
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return kafka.NewSubscriber(kafka.SubscriberConfig{
				Brokers: strings.Split(s.address, ","), ConsumerGroup: kafkaGroup(s), InFlight: s.inFlight,
				Options: []kgo.Opt{kgo.RebalanceTimeout(s.ackTimeout), kgo.HeartbeatInterval(500 * time.Millisecond)},
			}, logger)
		},
		prepare: prepareKafka, left: leftInKafka, ordered: true, concurrent: true,
	}
}
