package inboxstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Envelope is a message for one consumer, to be accepted now and handled later. Only Consumer and
// Message are required; the bounds are those of package outboxstore. Topic says where the message
// came from, for the handler and for operators; by default it is the consumer's name. Consumer and
// message id are its identity.
type Envelope struct {
	// Consumer is the name of the handler that the message is for.
	Consumer string
	outboxstore.Envelope
}

// Outcome is what became of an envelope.
type Outcome int

const (
	// Accepted means that the message is new. It is there once the transaction is committed.
	Accepted Outcome = iota + 1
	// AlreadyAccepted means that the consumer has the message already: accepted before, retrying, or handled.
	AlreadyAccepted
)

// String gives the outcome's name as logs show it.
func (o Outcome) String() string {
	switch o {
	case Accepted:
		return "accepted"
	case AlreadyAccepted:
		return "already accepted"
	}
	return fmt.Sprintf("Outcome(%d)", int(o))
}

// Result says what became of one envelope.
type Result struct {
	Outcome Outcome
	// Envelope is the one that was stored first. When it is new, this is the one given, with its own
	// Message. Of a message that a broker delivered, or that was handled so long ago that its copy
	// is purged, only identity is known, and Seq is 0.
	Envelope Envelope
	// Seq is the row's number: messages of one ordering key are handled in its order.
	Seq int64
	// Conflict is true when the stored message has another payload, although it has the same id, or
	// the same tenant and idempotency key.
	Conflict bool
}

// checkConsumers reports every envelope whose consumer cannot be kept.
func checkConsumers(envelopes []Envelope) error {
	var errs []error
	for i, e := range envelopes {
		if fault := rowformat.ConsumerProblem(e.Consumer); fault != "" {
			errs = append(errs, fmt.Errorf("inboxstore: envelope %d: %w: Consumer %s", i, outboxstore.ErrInvalid, fault))
		}
	}
	return errors.Join(errs...)
}

// byConsumer gives the slots of each consumer. The consumers are sorted, and so are the rows of each
// as they are inserted: two batches in opposite order cannot wait for each other.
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
