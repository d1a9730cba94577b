// Package origins stores the rows of the first release with schema 9 and row formats 5 and 6, and
// verifies them with a later release: retries that record the ack deadline of their first delivery,
// messages that record their identity in an intake, and the overrun of a process that has crashed.
//
// The dumps in tests/compat/testdata contain these samples: regenerate the dumps after changing a sample.
package origins

import (
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// The consumers. Each one that reads from a broker has a topic with its name.
const (
	payments = "payments" // an intake for charge
	baskets  = "baskets"  // calls an intake for charge once per basket item
	charge   = "charge"   // throttled; it is the only consumer without a broker
	shipping = "shipping" // has no intake; its broker cancels a delivery at ackDeadline
)

const (
	// The intakes replace brokerTenant with planTenant, so they store scoped idempotency keys.
	brokerTenant = "Łódź 😀"
	planTenant   = "free plan"

	ackDeadline = 2 * time.Second

	// overrunID names the row of the sample hung in the table of overruns.
	overrunID = "crashed process"
	// overrunAge is how long that sample had been running when the row was written.
	overrunAge = time.Hour
)

// A sample is a message as a broker delivers it to a consumer.
type sample struct {
	consumer string
	id       string
	key      string // the idempotency key
}

func newSample(consumer, id string) sample {
	return sample{consumer: consumer, id: id, key: "key of " + id}
}

// These samples have passed an intake (row format 6).
var (
	processed = newSample(payments, "processed")
	pending   = newSample(payments, "pending")
	retrying  = newSample(payments, "retrying") // has one attempt left
	dead      = newSample(payments, "dead")     // its dead hook has committed
	hung      = newSample(payments, "hung")     // has an abandoned lease and an overrun

	// compensated is pending. It was replayed after it had died in the intake, where its dead hook committed.
	compensated = newSample(payments, "compensated")

	// basket has a pending row for each of basketItems.
	basket      = newSample(baskets, "basket")
	basketItems = []string{"book", "lamp"}
)

// These samples have failed in a delivery with an ack deadline (row format 5).
var (
	timedRetry = newSample(shipping, "timed retry") // has one attempt left
	timedDead  = newSample(shipping, "timed dead")  // its dead hook has committed
)

// withNewID returns the sample as a producer sends it again, with the same idempotency key.
func (s sample) withNewID() sample {
	s.id += ", sent again"
	return s
}

func (s sample) message() *message.Message {
	msg := message.NewMessage(s.id, []byte("payload of "+s.id+"\x00\xff"))
	msg.Metadata.Set("key", s.key)
	msg.Metadata.Set("signature", "\x00\xff") // only the delivery header can store binary metadata
	return msg
}

// storedID returns the ID under which an intake stores the message id. item is empty in payments.
func storedID(id, item string) string {
	if item == "" {
		return "charge for " + id
	}
	return "charge for " + item + " in " + id
}

// handledIDs returns the IDs with which the sample reaches the handler of charge or shipping.
func (s sample) handledIDs() []string {
	switch s.consumer {
	case payments:
		return []string{storedID(s.id, "")}
	case baskets:
		var ids []string
		for _, item := range basketItems {
			ids = append(ids, storedID(s.id, item))
		}
		return ids
	default:
		return []string{s.id}
	}
}

// describe formats a message for comparison. It shows a delivery header that was not removed.
func describe(id string, payload []byte, metadata map[string]string) string {
	return fmt.Sprintf("%s: %q, key %q, signature %q, header %q",
		id, payload, metadata["key"], metadata["signature"], metadata["watermill-inbox-delivered"])
}

// contents describes the samples as they must reach a handler.
func contents(samples ...sample) []string {
	var described []string
	for _, s := range samples {
		msg := s.message()
		for _, id := range s.handledIDs() {
			described = append(described, describe(id, msg.Payload, msg.Metadata))
		}
	}
	return described
}
