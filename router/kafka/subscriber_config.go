package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.opentelemetry.io/otel/metric"
)

// SubscriberConfig configures a subscriber.
type SubscriberConfig struct {
	// Brokers lists at least one broker of the cluster, in the form host:port.
	Brokers []string
	// ConsumerGroup is the name under which Kafka stores the offsets, so keep it stable. It is required.
	ConsumerGroup string
	// InFlight is the maximum number of messages that one subscription delivers concurrently, from 1
	// to 65,535. The database pool needs up to one connection per message in flight.
	//
	// Defaults to 16, which package router adapts to the batch size. See
	// docs/kafka.md#concurrency-and-memory.
	InFlight int
	// Unmarshaler decodes the records. If it returns a message without an ID, the subscriber derives
	// the ID from the record, unless router.SubscriberConfig.MessageID has a fallback ID.
	// Defaults to [DefaultMarshaler].
	Unmarshaler Unmarshaler
	// Options are passed to franz-go, for example [kgo.DialTLSConfig] and [kgo.SASL]. The subscriber
	// overrides the options for topics, the group's name, rebalance callbacks and commits. It rejects
	// options that would skip the records of a partition without a committed offset. A
	// [kgo.InstanceID] gets the topic as a suffix, because each subscription is a member of the group.
	Options []kgo.Opt
	// MeterProvider receives the lag metric. Defaults to the router's provider, or else the global provider.
	MeterProvider metric.MeterProvider
}

const (
	defaultInFlight = 16
	maxInFlight     = 65535
)

func (c SubscriberConfig) validate() error {
	err := validateBrokers(c.Brokers)
	if c.ConsumerGroup == "" {
		err = errors.Join(err, errors.New("kafka: ConsumerGroup is empty; set it to a name that all replicas of the service share"))
	}
	if c.InFlight < 0 || c.InFlight > maxInFlight {
		err = errors.Join(err, fmt.Errorf("kafka: InFlight must be between 1 and %d, got %d; use 0 for the default", maxInFlight, c.InFlight))
	}

	if i := slices.Index(c.Options, nil); i >= 0 {
		err = errors.Join(err, fmt.Errorf("kafka: Options[%d] is nil; remove it", i))
	}

	return err
}

// atStart selects a partition's oldest record.
var atStart = kgo.NewOffset().AtStart()

// inspectOptions rejects the Options that the subscriber cannot work with. It returns the values from which each
// subscription derives the settings of its own client.
func (c SubscriberConfig) inspectOptions() (values optionValues, _ error) {
	// Options are opaque, so their values are read from a client. Its context is canceled, so that it
	// does not connect.
	offline, cancel := context.WithCancel(context.Background())
	cancel()

	client, err := c.newMetadataClient(offline)
	if err != nil {
		return values, fmt.Errorf("kafka: Brokers or Options are invalid: %w", err)
	}
	defer client.Close()

	if client.OptValue(kgo.ConsumeRegex) == true {
		return values, errors.New("kafka: a subscription reads one topic; remove kgo.ConsumeRegex from Options")
	}

	startsAtOldest := client.OptValue(kgo.ConsumeStartOffset) == atStart &&
		client.OptValue(kgo.ConsumeResetOffset) == atStart
	if !startsAtOldest {
		return values, errors.New("kafka: a partition without a committed offset must start at its oldest record, or a restart loses messages; " +
			"remove kgo.ConsumeStartOffset and kgo.ConsumeResetOffset from Options, and set the group's offsets with kafka-consumer-groups --reset-offsets")
	}

	values.instanceID, _ = client.OptValue(kgo.InstanceID).(string)
	values.decompressor = client.OptValue(kgo.WithDecompressor).(kgo.Decompressor)
	values.maxFetchBytes = client.OptValue(kgo.FetchMaxBytes).(int32)
	values.maxPartitionFetchBytes = client.OptValue(kgo.FetchMaxPartitionBytes).(int32)
	return values, nil
}

// optionValues holds the settings from Options that each subscription adapts for its own client.
type optionValues struct {
	instanceID   string           // kgo.InstanceID, or ""
	decompressor kgo.Decompressor // enforces kgo.MaxDecompressBatchBytes

	maxFetchBytes, maxPartitionFetchBytes int32 // kgo.FetchMaxBytes and kgo.FetchMaxPartitionBytes
}

// newMetadataClient returns a client that does not join the group, for reading the options and for metadata requests.
// It still names the group, so that franz-go validates the application's options as those of a group consumer.
func (c SubscriberConfig) newMetadataClient(ctx context.Context) (*kgo.Client, error) {
	options := append(c.clientOptions(),
		kgo.ConsumerGroup(c.ConsumerGroup),
		kgo.ConsumeTopics(), // without topics, the client does not join
		kgo.DisableAutoCommit(),
		kgo.WithContext(ctx),
	)
	return kgo.NewClient(options...)
}

// clientOptions returns the defaults, followed by the application's options.
func (c SubscriberConfig) clientOptions() []kgo.Opt {
	defaults := []kgo.Opt{
		kgo.ConsumeStartOffset(atStart),
		kgo.ConsumeResetOffset(atStart),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), // skips the records of aborted transactions
		kgo.FetchMaxBytes(4 << 20),                   // the client buffers this much per broker
		kgo.FetchMaxWait(250 * time.Millisecond),     // a resumed partition waits for the current fetch
		kgo.SessionTimeout(10 * time.Second),         // as in watermill-kafka

		// These let the client find new leaders and partitions.
		kgo.MetadataMinAge(time.Second),
		kgo.MetadataMaxAge(metadataMaxAge),

		// franz-go's default balancer is cooperative, and watermill-kafka cannot join a group that uses it. With
		// these, a service can roll back to watermill-kafka.
		kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.StickyBalancer()),
	}
	return slices.Concat(defaultOptions(c.Brokers), defaults, c.Options)
}
