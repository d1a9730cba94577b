//go:build release

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - A nacked message is redelivered after 100 ms, in the same process. Offsets are committed
//     every second.
//   - The router stores and acks the messages behind a failed message, so the group can still
//     rebalance. See docs/behavior/failed-messages.md#held-messages for the exceptions.
//   - For messages without a Watermill ID, build the ID from the topic,
//     kafka.MessagePartitionFromCtx and kafka.MessagePartitionOffsetFromCtx.

import (
	"errors"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func newKafkaPublisher(brokers []string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	cfg := kafka.DefaultSaramaSyncPublisherConfig()
	cfg.Producer.RequiredAcks = sarama.WaitForAll // the default waits only for the partition leader
	return kafka.NewPublisher(kafka.PublisherConfig{
		Brokers:               brokers,
		Marshaler:             kafka.NewWithPartitioningMarshaler(partitionKey),
		OverwriteSaramaConfig: cfg,
	}, logger)
}

// partitionKey sends all messages with the same ordering key to the same partition.
func partitionKey(topic string, msg *message.Message) (string, error) {
	if key := outboxstore.FromMessage(topic, msg).OrderingKey; key != "" {
		return key, nil
	}
	return msg.UUID, nil // spreads the other messages over all partitions
}

func newKafkaSubscriber(brokers []string, group string, ackTimeout time.Duration, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	cfg := kafka.DefaultSaramaSubscriberConfig()
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest // by default, a new group skips existing messages
	cfg.Consumer.Group.Rebalance.Timeout = ackTimeout

	return kafka.NewSubscriber(kafka.SubscriberConfig{
		Brokers:               brokers,
		ConsumerGroup:         group, // Kafka stores the offsets under this name, so never change it
		Unmarshaler:           kafka.DefaultMarshaler{},
		OverwriteSaramaConfig: cfg,
	}, logger)
}

// Set router.Config.Forwarder.Classifier to outboxstore.ClassifierFunc(classifyKafka).
func classifyKafka(err error) error {
	switch {
	case errors.Is(err, sarama.ErrMessageSizeTooLarge), // the broker's limit
		strings.Contains(err.Error(), "Producer.MaxMessageBytes"): // the client's limit
		return outboxstore.ErrRejected
	case errors.Is(err, sarama.ErrOutOfBrokers):
		return outboxstore.ErrUnavailable
	}
	return nil
}
