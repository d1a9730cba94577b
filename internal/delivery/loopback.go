package delivery

import (
	"context"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// A handler may send its message to itself, to retry it or to poll again. If that message keeps its ID, the inbox takes
// it for the one that is being handled, and never delivers it. This file rejects such a message when it is sent.

// Loopback describes how the messages that a handler with an inbox sends can return to it.
type Loopback struct {
	// Logger has the handler's accepted warnings.
	Logger watermill.LoggerAdapter
	// MessageID and IdempotencyKey are the application's key functions. Either may be nil.
	MessageID      func(*message.Message) string
	IdempotencyKey func(*message.Message) (tenant, key string)
	// ForwardsTo, if set, reports whether the outbox's messages of a topic go to a consumer of the handler's inbox,
	// instead of a broker.
	ForwardsTo func(topic, consumer string) bool

	warnedConsumers sync.Map
}

// CheckAccepted returns an error if the handler run of ctx is handling a message that has the consumer of key, and its
// ID or idempotency key.
func CheckAccepted(ctx context.Context, key inbox.Key) error {
	d := runningIn(ctx)
	if d == nil || d.Loopback == nil {
		return nil
	}

	for _, own := range d.ownKeys(ctx) {
		if own.Consumer == key.Consumer && knownid.Judge(knownid.Earlier{Key: own}, key) != knownid.Unrelated {
			return d.Loopback.reject(ctx, own)
		}
	}

	return nil
}

// CheckPublished returns an error if the handler run of ctx would receive msg from topic, and its inbox would take msg
// for a message of that run. msg may be nil.
func CheckPublished(ctx context.Context, topic string, msg *message.Message) error {
	d := runningIn(ctx)
	if d == nil || d.Loopback == nil || msg == nil {
		return nil
	}

	loopback := d.Loopback
	if topic != d.BrokerTopic && loopback.ForwardsTo == nil {
		return nil
	}

	for _, own := range d.ownKeys(ctx) {
		returnsFromBroker := topic == d.BrokerTopic && loopback.identifiesAs(own, msg)
		returnsFromInbox := msg.UUID == own.MessageID && loopback.ForwardsTo != nil && loopback.ForwardsTo(topic, own.Consumer)
		if returnsFromBroker || returnsFromInbox {
			return loopback.reject(ctx, own)
		}
	}

	return nil
}

// CheckReturned is the middleware that applies [CheckPublished] to the returned messages of a handler without an outbox.
func CheckReturned(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context() // the handler may replace it

		produced, err := next(msg)
		if err != nil {
			return produced, err
		}

		for _, out := range produced {
			if err := CheckPublished(ctx, message.PublishTopicFromCtx(ctx), out); err != nil {
				return nil, err
			}
		}

		return produced, nil
	}
}

// ownKeys returns the keys of the messages that the run of ctx handles. The other messages of a shared transaction have
// their own runs.
func (d *Delivery) ownKeys(ctx context.Context) []inbox.Key {
	if batch := batchIn(ctx); batch != nil {
		return batch.Keys()
	}

	keys := d.heldKeys()

	// A copy of a message that is replayed under a generated ID has the original ID, and would get the same row again.
	if entry := d.Entry(); d.Stored != nil && d.Stored.GeneratedID && entry.ID != "" {
		keys = append(keys, inbox.Key{Consumer: d.Stored.Key.Consumer, MessageID: entry.ID})
	}

	return keys
}

// identifiesAs reports whether the handler's key functions would identify msg as the message own, if a broker delivered
// it. It returns false if a function panics, as it can without the context values of a delivery.
func (l *Loopback) identifiesAs(own inbox.Key, msg *message.Message) (isOwn bool) {
	if l.MessageID == nil && msg.UUID == own.MessageID {
		return true
	}
	if l.MessageID == nil && l.IdempotencyKey == nil {
		return false
	}

	defer func() { _ = recover() }()

	// The copy lacks the handler's context, from which a function could read the incoming message's offset.
	delivered := msg.Copy()
	delivered.SetContext(context.Background())
	delivered.Payload = slices.Clone(msg.Payload)

	if l.MessageID != nil && l.MessageID(delivered) == own.MessageID {
		return true
	}

	// Other content with the same key may be an event for the topic's other consumers, which this one need not receive.
	isCopy := knownid.Digest(own.MessageID, msg.Payload, msg.Metadata) == own.Digest
	if l.IdempotencyKey == nil || !isCopy {
		return false
	}

	var key inbox.Key
	key.Tenant, key.IdempotencyKey = l.IdempotencyKey(delivered)
	return knownid.Judge(knownid.Earlier{Key: own}, key) == knownid.Duplicate
}

// reject logs that a run sends its message own to itself, and returns the error for that call. It returns nil if the
// application has accepted the warning.
func (l *Loopback) reject(ctx context.Context, own inbox.Key) error {
	fields := watermill.LogFields{"consumer": own.Consumer, "topic": message.SubscribeTopicFromCtx(ctx)}

	if _, warned := l.warnedConsumers.LoadOrStore(own.Consumer, true); !warned {
		logRepublished.Log(l.Logger, fields.Add(watermill.LogFields{"message_uuid": inbox.Clean(own.MessageID, inbox.MaxID)}))
	}

	err := logRepublished.Err(l.Logger, fields)
	if err != nil {
		RecordConflict(ctx)
	}
	return err
}
