package rowformat

import (
	"cmp"
	"net/url"

	"github.com/ThreeDotsLabs/watermill/message"
)

// A stored message is delivered again from its row, without the broker's subscriber and its context. An [Origin] is
// stored in the row's metadata, and holds what that later delivery must know about the first one. Its JSON names
// are a storage format, and must not change.
//
// A "subscriber decorator" is Watermill's wrapper that can change a message before any middleware sees it. The
// "parts" of a message are the messages into which an application's middleware has split it. Only earlier releases
// allow that, or let a middleware change an ID.

// Origin describes how a message entered the inbox. The zero value means that Accept stored it.
type Origin struct {
	// Broker is set if the message was delivered by a broker rather than stored by Accept.
	Broker bool `json:"broker,omitempty"`
	// Undecorated is set if the row holds the message as the broker delivered it, before the
	// router's subscriber decorators changed it. The decorators' changes are then applied on each
	// retry.
	Undecorated bool `json:"undecorated,omitempty"`
	// KeyConfirmed is set if the row's idempotency key was computed for deduplication, after the
	// application's middlewares, and belongs to the whole message. An unconfirmed key may be wrong,
	// so it is not proof that the message is a duplicate.
	KeyConfirmed bool `json:"key_confirmed,omitempty"`
	// Edited is set if an operator has edited the message.
	Edited bool `json:"operator_edited,omitempty"`
	// RecomputeKey is set if the idempotency key depends only on the stored message, and not on
	// context values of the broker's delivery. A retry can then compute the key again instead of
	// using the stored one.
	RecomputeKey bool `json:"recompute_key,omitempty"`
	// GeneratedID is set if the library generated the row's message ID, for example "invalid-..."
	// for a message without a valid ID. A retry then derives the ID for deduplication from the
	// message instead of using the row's ID.
	GeneratedID bool `json:"generated_id,omitempty"`
	// InnerID is the ID with which the message has reached the inbox stage, if its row has another ID or a
	// DeliveredID. The row's idempotency key was computed for that ID. In a row with Parts, it is the ID of a part.
	InnerID string `json:"inner_id,omitempty"`
	// TransportID, TransportTenant and TransportKey are set if the message ID, the tenant or the
	// idempotency key, respectively, was computed from values that the broker's subscriber put in
	// the message's context. A retry from the database lacks those values, so it relies on the
	// stored ID, tenant or key.
	TransportID     bool `json:"transport_id,omitempty"`
	TransportTenant bool `json:"transport_tenant,omitempty"`
	TransportKey    bool `json:"transport_key,omitempty"`
	// Decorated is set if the row includes the changes of the subscriber decorators and the handler
	// uses the inbox middleware. The decorators run again on a retry and may drop their own output.
	// A retry that is acked before it reaches the inbox middlewares is therefore marked as dead, so
	// that the message is not lost.
	Decorated bool `json:"decorated,omitempty"`
	// AddedMetadata holds the metadata entries that subscriber decorators added. It is encoded as a
	// URL query, which preserves binary values.
	AddedMetadata string `json:"added_metadata,omitempty"`
	// KafkaValues holds the values that watermill-kafka put in the message's context, as encoded by
	// introspect.SaveKafkaValues.
	KafkaValues string `json:"kafka_values,omitempty"`
	// AheadOfOffset is set if the subscriber acks records ahead of its committed offset. Even after a
	// clean stop, the partition's next consumer can receive the message again.
	AheadOfOffset bool `json:"ahead_of_offset,omitempty"`
	// Invalid is the error of a message without a valid ID that is in the retry queue because its
	// dead hook failed. Its retries do not run the handler. It is cleared when the message is dead.
	Invalid string `json:"invalid,omitempty"`
	// DeliveredID is the ID with which the broker delivered the message. It is set if the row's ID
	// has a digest, or if an earlier release took it from a middleware.
	DeliveredID string `json:"delivered_id,omitempty"`
	// Parts holds the IDs of the messages into which a middleware has split the message, as a URL query.
	// A single ID means that the message may have further parts. Only earlier releases write it.
	Parts string `json:"parts,omitempty"`
	// FromAccepted is set if the row holds the remaining parts of a message that Accept stored under DeliveredID.
	FromAccepted bool `json:"from_accepted,omitempty"`
	// PassedOn is set if the application's middlewares have already let the message through to the next stage,
	// although it was not processed. That happens in a failed run. Earlier releases also set it after they had run
	// the middlewares without the handler. A deduplicating middleware may remember the message and drop
	// its next delivery, so an ack from the middlewares does not prove that the message was processed.
	PassedOn bool `json:"probed,omitempty"`
	// KeyFromMessage is set if the idempotency key is unconfirmed, but was computed from the message
	// alone and no middleware is known to change keys. A cancellation then covers the key. With an empty
	// key, it means that the consumer computes neither keys nor tenants.
	KeyFromMessage bool `json:"key_from_message,omitempty"`
	// SecondPayload is set if the message has a separate row because another payload was stored under its
	// ID. Unlike a comparison of the payloads, it survives a restart and an edit.
	SecondPayload bool `json:"second_payload,omitempty"`
	// AckDeadlineMillis is set if the broker's subscriber cancels deliveries at an ack deadline. The
	// message's retries then have a time limit too.
	AckDeadlineMillis int64 `json:"ack_deadline_ms,omitempty"`
	// Intake is set if throttle.Intake, the handler that stores a broker's messages for a throttled consumer, has
	// stored the message.
	Intake *Intake `json:"intake,omitempty"`
}

// AddedMetadata returns the metadata entries that subscriber decorators added to a message, encoded
// as a URL query. original and decorated are the metadata before and after the decorators ran.
//
// The result is stored as [Origin.AddedMetadata], so that [Origin.RestoreAdded] can give a retry the same values.
func AddedMetadata(original, decorated message.Metadata) string {
	added := url.Values{}
	for key, value := range decorated {
		if _, found := original[key]; !found {
			added.Set(key, value)
		}
	}
	return added.Encode()
}

// RestoreAdded copies o.AddedMetadata, the entries that subscriber decorators added on the first delivery, into the
// metadata of a retried msg. A decorator may have derived them from a context value of the broker's subscriber, which
// a retry lacks.
//
// It does not overwrite a non-empty value. It also skips any key in stored, the metadata as it was read from the row,
// so that a value that an operator has cleared stays empty.
func (o Origin) RestoreAdded(msg *message.Message, stored message.Metadata) {
	added, _ := url.ParseQuery(o.AddedMetadata) // malformed entries are left out
	for key := range added {
		if _, found := stored[key]; found {
			continue
		}

		if msg.Metadata == nil {
			msg.Metadata = message.Metadata{}
		}

		msg.Metadata[key] = cmp.Or(msg.Metadata[key], added.Get(key))
	}
}
