package inboxstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Envelope is a message to store in the durable inbox for one consumer. The consumer and the
// message ID together identify it. Only Consumer and Message are required. The size limits of
// [outboxstore.Envelope] apply.
//
// Topic records where the message came from, for the handler and for operators. It defaults to the
// consumer's name.
type Envelope struct {
	// Consumer is the consumer that will handle the message, usually the handler's name.
	Consumer string
	outboxstore.Envelope
}

// Outcome indicates whether an envelope was stored or was a duplicate.
type Outcome int

const (
	// Accepted means that the message is new. It is stored when the transaction commits.
	Accepted Outcome = iota + 1
	// AlreadyAccepted means that the message is a duplicate: the consumer has already accepted or
	// processed it, or is retrying it.
	AlreadyAccepted
)

// String returns the name of the outcome as it appears in logs.
func (o Outcome) String() string {
	switch o {
	case Accepted:
		return "accepted"
	case AlreadyAccepted:
		return "already accepted"
	}
	return fmt.Sprintf("Outcome(%d)", int(o))
}

// Result is the result of accepting one envelope.
type Result struct {
	Outcome Outcome
	// Envelope is the envelope that the inbox has stored. For a new message, it is the envelope
	// that was passed in, with the same Message pointer. For a duplicate, it is the envelope of the
	// earlier message that has the same ID or idempotency key.
	//
	// If the earlier message was processed directly from a broker, or was purged or erased,
	// Envelope holds only the consumer, ID, tenant and idempotency key, and Seq is 0.
	Envelope Envelope
	// Seq is the row number. Messages with the same ordering key are handled in Seq order.
	Seq int64
	// Conflict reports that the message is a duplicate whose payload differs from the stored
	// original.
	Conflict bool
}

// checkConsumers returns an error for each envelope whose consumer name is invalid, joined into
// one.
func checkConsumers(envelopes []Envelope) error {
	var errs []error
	for i, e := range envelopes {
		if fault := rowformat.ConsumerProblem(e.Consumer); fault != "" {
			errs = append(errs, fmt.Errorf("inboxstore: envelope %d: %w: Consumer %s", i, outboxstore.ErrInvalid, fault))
		}
	}
	return errors.Join(errs...)
}

// byConsumer returns the sorted consumer names and the envelope indexes for each consumer. Each
// consumer's rows are also sorted when they are inserted. The consistent order prevents a deadlock
// between calls that pass the same envelopes in different orders.
func byConsumer(envelopes []Envelope) (consumers []string, slots map[string][]int) {
	slots = map[string][]int{}
	for i, e := range envelopes {
		if _, known := slots[e.Consumer]; !known {
			consumers = append(consumers, e.Consumer)
		}
		slots[e.Consumer] = append(slots[e.Consumer], i)
	}
	slices.Sort(consumers)
	return consumers, slots
}
