package kafka

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/twmb/franz-go/pkg/kgo"
)

// PublisherConfig configures a [Publisher]. Only Brokers is required.
type PublisherConfig struct {
	// Brokers lists the seed brokers, in the form host:port.
	Brokers []string
	// Marshaler encodes the messages. If a record's key is nil, the publisher sets it to the message's
	// ordering key. Only an ordering key makes the outbox publish messages in order. An error rejects the
	// message, unless it is classified otherwise, for example with outboxstore.Unavailable.
	// Defaults to [DefaultMarshaler].
	Marshaler Marshaler
	// Timeout is how long a message waits for Kafka's acknowledgment. Keep it below the forwarder's
	// PublishTimeout. Defaults to 10 seconds. See docs/kafka.md#unavailable-partitions.
	Timeout time.Duration
	// Options configure the franz-go client, for example with TLS, SASL or compression. They override
	// the publisher's defaults, but cannot disable idempotence or lower the required acknowledgments.
	Options []kgo.Opt
}

const defaultPublishTimeout = 10 * time.Second

// defaultMessageMaxBytes is the default of the broker setting message.max.bytes.
const defaultMessageMaxBytes = 1<<20 + 12

// newClient returns a client that has not connected yet.
func (c PublisherConfig) newClient(logger watermill.LoggerAdapter) (*kgo.Client, error) {
	defaults := []kgo.Opt{
		kgo.AllowAutoTopicCreation(), // as in watermill-kafka
		kgo.RecordPartitioner(&saramaPartitioner{}),
		kgo.WithHooks(partitionHook{}, &throttleHook{logger: logger}),
		kgo.ProducerBatchCompression(kgo.NoCompression()), // as in watermill-kafka
		kgo.ProducerBatchMaxBytes(defaultMessageMaxBytes),
		kgo.ProducerLinger(0),                      // callers wait for each record
		kgo.MetadataMinAge(250 * time.Millisecond), // finds a new leader well within Timeout
		// Without this option, records that have timed out would accumulate during an outage.
		kgo.AllowIdempotentProduceCancellation(),
	}
	options := slices.Concat(defaultOptions(c.Brokers), defaults, c.Options)

	// Refresh the metadata often, because publishers that count different numbers of partitions send
	// a key to different partitions. This is invalid if Options has a higher kgo.MetadataMinAge.
	withFreshMetadata := append([]kgo.Opt{kgo.MetadataMaxAge(metadataMaxAge)}, options...)
	if kgo.ValidateOpts(withFreshMetadata...) == nil {
		options = withFreshMetadata
	}

	// In combination with the defaults, franz-go itself rejects fewer acknowledgments and transactions.
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, fmt.Errorf("kafka: PublisherConfig.Brokers or Options is invalid for an idempotent publisher without transactions: %w", err)
	}

	if err := checkPublisherOptions(client); err != nil {
		client.Close()
		return nil, err
	}

	return client, nil
}

// checkPublisherOptions returns an error for each option that franz-go accepts, but the publisher does not.
func checkPublisherOptions(client *kgo.Client) error {
	forbidden := []struct {
		name string
		key  any
		why  string
	}{
		{name: "DisableIdempotentWrite", key: kgo.DisableIdempotentWrite, why: "retries could duplicate and reorder records"},
		{name: "ManualFlushing", key: kgo.ManualFlushing, why: "no record would be sent"},
		{name: "ConsumerGroup", key: kgo.ConsumerGroup, why: "the publisher would take partitions from the subscribers"},
	}

	var errs []error
	for _, option := range forbidden {
		value := client.OptValue(option.key)
		isSet := value != false && value != ""
		if isSet {
			errs = append(errs, fmt.Errorf("kafka: PublisherConfig.Options contains kgo.%s, so %s; remove it",
				option.name, option.why))
		}
	}

	return errors.Join(errs...)
}
