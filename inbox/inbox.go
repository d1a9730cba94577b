package inbox

import "fmt"

// MaxID is the maximum length, in bytes, of a message ID, a consumer name, a tenant and an
// idempotency key.
const MaxID = 255

// Key identifies a message for one consumer, and is the basis of deduplication. Its strings are
// compared byte by byte.
type Key struct {
	// Consumer is the name under which the inbox deduplicates, usually the handler's name. It must
	// be stable: a new name is a new consumer, which does not recognize messages that were
	// processed under the old name.
	Consumer string
	// MessageID is the ID of the message.
	MessageID string
	// IdempotencyKey is an optional business identifier, such as an order number. Another message
	// with the same consumer, tenant and idempotency key is a duplicate, even if its ID differs.
	IdempotencyKey string
	// Tenant is the scope of IdempotencyKey. The empty string is a tenant like any other.
	Tenant string
	// Digest is a hash of the message's ID and content, which tells a duplicate from a different
	// message with the same ID. The library sets it. A Digest of 0 matches any content.
	Digest int64
	// Claim is the inbox subscriber's lease on a message that Accept stored for later handling. The
	// store marks that message as processed only while the subscriber holds the lease. Claim is nil
	// for a message from a broker, including its delayed retries.
	Claim Claim
}

// Dead is a dead letter: a message that could not be handled and is stored with its error.
type Dead struct {
	Consumer, MessageID string
	// Tenant and IdempotencyKey identify the message's idempotency key, if it has one.
	Tenant, IdempotencyKey string
	// Topic is the topic from which the message was received.
	Topic    string
	Payload  []byte
	Metadata map[string]string
	// Error is the reason why the message could not be handled. Stores sanitize and truncate it.
	Error string
	// Attempts is the number of failed deliveries.
	Attempts int
}

// Outcome is the result of checking a delivery against the inbox.
type Outcome int

const (
	// Fresh means that the consumer has not processed the message. Run the handler.
	Fresh Outcome = iota
	// Duplicate means that the consumer has already processed the message, or has stored it for
	// later handling. Ack the delivery without running the handler.
	Duplicate
	// InFlight means that another delivery of the message is being handled. Do not run the handler
	// or ack the delivery.
	InFlight
)

// String returns the name of the outcome as it appears in logs.
func (o Outcome) String() string {
	switch o {
	case Fresh:
		return "fresh"
	case Duplicate:
		return "duplicate"
	case InFlight:
		return "in flight"
	}

	return fmt.Sprintf("Outcome(%d)", int(o))
}

// Validate checks that the key has a message ID and a consumer, and that every supported database
// can store its strings. The error wraps [ErrNoMessageID], [ErrInvalidMessageID] or
// [ErrInvalidKey].
func (k Key) Validate() error {
	if k.MessageID == "" {
		return fmt.Errorf("%w; make the producer set an ID, or configure a MessageID function that derives one", ErrNoMessageID)
	}

	if fault := TextFault(k.MessageID, MaxID); fault != "" {
		return fmt.Errorf("%w: it %s", ErrInvalidMessageID, fault)
	}

	if k.Consumer == "" {
		return fmt.Errorf("%w: the consumer name is empty; give the handler a name", ErrInvalidKey)
	}

	for _, part := range []struct{ name, value string }{
		{"consumer", k.Consumer}, {"tenant", k.Tenant}, {"idempotency key", k.IdempotencyKey},
	} {
		if fault := TextFault(part.value, MaxID); fault != "" {
			return fmt.Errorf("%w: the %s %s", ErrInvalidKey, part.name, fault)
		}
	}

	return nil
}
