package broker

import (
	"maps"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// RedeliveredKey is the metadata key with which watermill-amqp/v3 marks a redelivery.
const RedeliveredKey = "_watermill_amqp_redelivered"

// IsMarkedRedelivered reports whether msg has [RedeliveredKey] set. The key survives republishing,
// so the result is only a hint.
func IsMarkedRedelivered(msg *message.Message) bool { return msg.Metadata[RedeliveredKey] == "true" }

// MarkRedelivered sets or removes [RedeliveredKey] in the metadata of msg. Removing it matters, because a republished
// message can carry the key of an earlier delivery.
func MarkRedelivered(msg *message.Message, redelivered bool) {
	delete(msg.Metadata, RedeliveredKey)
	if redelivered && msg.Metadata != nil {
		msg.Metadata[RedeliveredKey] = "true"
	}
}

// StableMetadata returns a copy of metadata without the entries that differ between the deliveries of one message.
// Those are the redelivery flags and delivery counts of AMQP. Without them, a redelivery compares equal to the stored
// message.
func StableMetadata(metadata message.Metadata) message.Metadata {
	stable := maps.Clone(metadata)
	for _, key := range []string{RedeliveredKey, "amqp.redelivered", "x-delivery-count", "x-acquired-count"} {
		delete(stable, key)
	}
	return stable
}

// ResendDetector detects a nacked message that is sent again without a new ack deadline, as watermill-sql does. Such a
// delivery has less than the whole deadline, so missing it must not count as the handler's failure. A ResendDetector is
// not safe for concurrent use.
type ResendDetector struct {
	lastUUID     string
	lastDeadline time.Time
}

// RecordAndCompareDeadline reports whether msg has the UUID and the deadline of the subscription's previous message. It
// also records msg as the previous message for the next call.
func (r *ResendDetector) RecordAndCompareDeadline(msg *message.Message) bool {
	deadline, limited := msg.Context().Deadline()
	same := limited && msg.UUID == r.lastUUID && deadline.Equal(r.lastDeadline)

	r.lastUUID = msg.UUID
	r.lastDeadline = deadline
	return same
}
