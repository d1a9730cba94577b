package broker

import (
	"context"
	"database/sql"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// Ordering describes whether a subscriber delivers messages in order.
type Ordering string

// An Ordered subscriber can still deliver several partitions concurrently.
const (
	Unknown   Ordering = "unknown"
	Ordered   Ordering = "ordered"
	Unordered Ordering = "unordered"
)

// Traits describe how a subscriber and its broker behave. [Inspect] derives them, and the router uses them to decide
// how a failed or paused message waits, and which settings to warn about. A property is "stated" if the subscriber or
// the application declares it, instead of its being inferred from the subscriber's type.
type Traits struct {
	// Name is the type of the subscriber inside all wrappers, as far as it is known. It is safe to
	// log.
	Name     string
	Ordering Ordering

	// OrderingReason says where Ordering comes from, in words for the application's developer.
	OrderingReason string
	// KnownOnlyByName is set if the subscriber was recognized only by a name, such as the result of a wrapper's String
	// method. Its private settings cannot be read then.
	KnownOnlyByName bool
	// WrapsUnordered is set if the subscriber inside a wrapper is unordered according to its name or its stated
	// ordering, and nothing else shows that. Ordering is then Unknown, because the wrapper may add an order.
	WrapsUnordered bool
	// MayOrder is set if the subscriber is not known to deliver in order but might, as with an SQS
	// FIFO queue or an unrecognized subscriber.
	MayOrder bool
	// HoldLimit is how long a delivery may stay unacknowledged, or 0 if that is unknown.
	HoldLimit time.Duration
	// AckDeadline is how long the subscriber or its broker waits for an ack, or 0 if that is unknown.
	AckDeadline time.Duration
	// CancelsAtDeadline is set if the subscriber cancels a message's context when its ack is
	// overdue, although that context has no deadline.
	CancelsAtDeadline bool
	// CancelsAfter is the time after which a subscriber with CancelsAtDeadline cancels the context, according to its
	// own settings. It is set only if AckDeadline is stated, because the two can then differ.
	CancelsAfter time.Duration
	// Partitioned is set if the subscriber has one message in flight per partition.
	Partitioned bool
	// OrdersRecordsByKey is set if the subscriber reads a partitioned log and orders by key; see [OfferRecordOrder].
	OrdersRecordsByKey bool
	// StatesOwnProperties is set if the subscriber embeds [Described], so that it states all its properties itself.
	StatesOwnProperties bool
	// OrdersMessageGroups is set if the broker keeps the order of each message group across concurrent deliveries.
	OrdersMessageGroups bool
	// NeedsSingleSubscription is set if several subscriptions to a topic disturb each other, so that [Parallel] opens
	// only one.
	NeedsSingleSubscription bool
	// IsSingleSequence is set if a topic is known to be a single sequence, without partitions or message groups.
	IsSingleSequence bool
	// InFlight is the number of concurrent deliveries, or 0 if that is unknown.
	InFlight int
	// DeclaresInFlight is set if the InFlight value is stated, and not inferred.
	DeclaresInFlight bool
	// WrapsInFlight is set if the InFlight value comes from a subscriber inside an application's
	// wrapper. [Parallel] cannot change that subscriber's setting.
	WrapsInFlight bool
	// Concurrent is set if the subscriber is known to deliver several messages at a time.
	Concurrent bool
	// DeliversSerially is set if only one subscription to a topic delivers at a time, as with watermill-sql.
	// Subscribing several times then adds no concurrency.
	DeliversSerially bool
	// WrapsSQL is set for an application's wrapper around a watermill-sql subscriber. MayWrapSQL is set
	// for an unrecognized subscriber, whose messages must show whether it is such a wrapper.
	WrapsSQL, MayWrapSQL bool
	// Isolation is the level of a watermill-sql subscriber's transactions, or LevelDefault if it is unknown.
	Isolation sql.IsolationLevel
	// LacksForeignContextValues is set for an unwrapped subscriber of this library or of watermill-amqp. Its messages'
	// contexts hold no transaction of watermill-sql and no values of watermill-kafka, so the router need not search for
	// those in each delivery.
	LacksForeignContextValues bool
	// InProcess is set for an unwrapped Watermill GoChannel, which cannot redeliver after a crash.
	InProcess bool
	// IsFanOut is set if the subscriber is or wraps Watermill's FanOut, which acks a message to its broker before the
	// handler runs.
	IsFanOut bool
	// ReadsInbox is set if the subscriber delivers the stored messages of an inbox.
	ReadsInbox bool
	// DeadLetters is set if the subscriber is configured so that the broker dead-letters failed
	// messages. WrapsDeadLetters is set instead if such a subscriber was found inside an
	// application's wrapper. The wrapper might not use that subscriber, so the router does not rely
	// on the broker's dead-lettering in that case.
	DeadLetters, WrapsDeadLetters bool
	// MayLackExchange is set if DeadLetters or WrapsDeadLetters rests only on RabbitMQ's NoRequeueOnNack. The
	// subscriber's settings name no dead-letter exchange, so the broker discards a nacked message unless its operators
	// have configured one.
	MayLackExchange bool
	// NackMayLoseMessage is set if the broker may discard a nacked message instead of redelivering it.
	NackMayLoseMessage bool
	// EmptyMessagesAreReal is set if empty messages from the subscriber are known to be real. It is false for
	// watermill-amqp, which emits spurious ones while its channel closes. See [EmptyCounter].
	EmptyMessagesAreReal bool
	// Redelivered reports whether the broker has delivered the message before.
	Redelivered func(*message.Message) bool
	// Requeue nacks a message so that the broker redelivers it instead of dead-lettering it. It is
	// nil if the subscriber has no special method for that.
	Requeue func(*message.Message)
	// Disconnect closes the connection of a watermill-amqp subscriber that cannot requeue. The broker
	// then requeues all unacked messages, and a later nack has no effect. It is nil for other subscribers.
	Disconnect func()
	// AwaitReconnect waits until the subscriber has reconnected after Disconnect. If the subscriber was
	// closed meanwhile, it closes the new connection, which would otherwise stay open. It is nil if
	// Disconnect is.
	AwaitReconnect func(timeout time.Duration)
	// QueueOf returns the queue that one of Watermill's subscribers consumes for a topic, or the zero value. It can call
	// the application's function for queue names. It is nil if the subscriber's settings cannot be read.
	QueueOf func(topic string) registry.Queue
	// TransientQueue is set if a watermill-amqp subscriber declares a queue that is not durable.
	TransientQueue bool
	// HasCompetingConsumers is set if the queue of a watermill-amqp subscriber has no single active consumer, so that
	// several subscriptions can receive its messages concurrently.
	HasCompetingConsumers bool
	// Kafka holds the settings of a Kafka subscriber, as far as they are known.
	Kafka KafkaSettings
	// Warnings are the log lines about the subscriber's settings, for a handler with an inbox; see WarningsFor.
	Warnings []logline.Warning
	// Err reports invalid stated properties.
	Err error
}

// Partition returns the Kafka partition of the message whose context is ctx. It skips the search of ctx if the
// subscriber is known not to put a partition there.
func (t *Traits) Partition(ctx context.Context) (partition int32, found bool) {
	if t.LacksForeignContextValues {
		return 0, false
	}
	return introspect.Partition(ctx)
}

// TimeLimit returns how long the subscriber lets a delivery run before it cancels ctx, the context of that delivery.
// The result is 0 if the subscriber never cancels ctx for being late, even if the broker redelivers the message after
// AckDeadline.
func (t *Traits) TimeLimit(ctx context.Context) time.Duration {
	// AckDeadline is 0 if the setting is unknown. A result of 0 would mean "no limit", so use at least 1 ms.
	limit := max(t.AckDeadline, time.Millisecond)

	// The time left can be shorter than the limit, because part of it has already passed. It is longer if AckDeadline
	// is unknown or too low.
	if deadline, limited := ctx.Deadline(); limited {
		return max(limit, time.Until(deadline))
	}
	if t.CancelsAtDeadline {
		return limit
	}

	return 0
}

// NackRemoves reports whether a plain nack can remove a message from its queue.
func (t *Traits) NackRemoves() bool {
	return t.DeadLetters || t.WrapsDeadLetters || t.NackMayLoseMessage
}

// AssumeNackDiscards changes t as if the subscriber had stated NackDiscards.
func (t *Traits) AssumeNackDiscards() {
	t.DeadLetters = false
	t.WrapsDeadLetters = false
	t.NackMayLoseMessage = true
}

// CannotRequeue reports whether every nack can remove a message from its queue: a plain nack can, and the subscriber
// has no Requeue function as an alternative.
func (t *Traits) CannotRequeue() bool { return t.NackRemoves() && t.Requeue == nil }

// These are the names that Watermill gives to subscribers, in every major version.
const (
	amqpName      = "amqp.Subscriber"
	kafkaName     = "kafka.Subscriber"
	redisName     = "redisstream.Subscriber"
	sqlName       = "sql.Subscriber"
	sqsName       = "sqs.Subscriber"
	snsName       = "sns.Subscriber"
	goChannelName = "gochannel.GoChannel"
	fanOutName    = "gochannel.FanOut"
	inboxName     = "inboxstore.Subscriber"
)

const (
	longHoldLimit = 15 * time.Minute // RabbitMQ closes the channel if a delivery is unacked for 30 minutes
	// ShortHoldLimit is a safe time to keep a delivery unacked. It is well below the default ack
	// deadline of NATS, SQS and Redis Streams, and below Kafka's rebalance timeout.
	ShortHoldLimit = 10 * time.Second
	// TransactionHoldLimit is how long the router may keep a delivery unacked during a backoff if the
	// subscriber keeps a database transaction open until the ack, as watermill-sql does.
	TransactionHoldLimit = 5 * time.Second
)

// knownTraits holds the traits of Watermill's subscribers and of the inbox subscriber, by [introspect.TransportName].
// A subscriber counts as Unordered if later messages can overtake a nacked message.
var knownTraits = map[string]Traits{
	kafkaName:                {Ordering: Ordered, HoldLimit: longHoldLimit, Partitioned: true, OrdersMessageGroups: true},
	sqlName:                  {Ordering: Ordered, HoldLimit: TransactionHoldLimit, InFlight: 1, DeliversSerially: true, IsSingleSequence: true},
	amqpName:                 {Ordering: Unordered, HoldLimit: longHoldLimit, InFlight: 1, IsSingleSequence: true},
	"googlecloud.Subscriber": {Ordering: Unordered, MayOrder: true, OrdersMessageGroups: true, NeedsSingleSubscription: true},
	redisName:                {Ordering: Unordered, InFlight: 1, IsSingleSequence: true},
	"nats.Subscriber":        {Ordering: Unordered, CancelsAtDeadline: true, IsSingleSequence: true},
	"jetstream.Subscriber":   {Ordering: Unordered, CancelsAtDeadline: true, IsSingleSequence: true},
	"http.Subscriber":        {Ordering: Unordered},
	sqsName:                  {Ordering: Unordered, InFlight: 1},
	snsName:                  {Ordering: Unordered, InFlight: 1},
	goChannelName:            {Ordering: Unordered},
	inboxName:                {Ordering: Unordered, ReadsInbox: true},
}
