// Package leftovers stores the rows of the first release with schema 10 and row format 7, and verifies them
// with a later release. The meaning of each depends on a row in another table or queue: pauses with an end,
// intakes that retain their inbox row, stale marks, one ID in both queues, and committed dead hooks.
// Schema version 2 cannot hold a stale mark or a stale end of a pause, so only the dumps of version 1 have those.
//
// The dumps in tests/compat/testdata contain these samples: regenerate the dumps after changing a sample.
package leftovers

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// The consumers. Each one that reads from a broker has a topic with its name.
const (
	billing  = "billing"
	payments = "payments" // an intake for charge, which also appends a receipt to the outbox
	charge   = "charge"   // throttled; it is the only consumer without a broker
)

// These names are both consumers and outbox topics. Each has one waiting message in either box, whose ID is the name.
const (
	timedPause = "timed-pause" // ends after pauseLength
	endedPause = "ended-pause" // has ended, but its rows remain
	// endlessPause has no end. The row with the end of its previous pause remains, as after a resume by an earlier release.
	endlessPause = "endless-pause"
)

var pauseNames = []string{timedPause, endedPause, endlessPause}

const (
	pauseLength = 24 * time.Hour
	operator    = "operator"
	reason      = "the provider is down"
)

// The outbox topics without a pause.
const (
	invoices = "invoices" // has the messages with marks
	receipts = "receipts"
)

// The IDs of the messages with marks. Each exists in billing and in invoices.
const (
	canceled = "canceled"
	erased   = "erased"
	// These messages have the row number of a deleted message, whose mark remains.
	finishedAfterCancel = "finished, with a stale cancellation"
	finishedAfterErase  = "finished, with a stale erasure"
	pendingAfterCancel  = "pending, with a stale cancellation"
	pendingAfterErase   = "pending, with a stale erasure"
)

// The IDs of billing's other messages.
const (
	// inBothQueues was accepted while a broker's delivery of it was failing. It is both pending and retrying.
	inBothQueues = "in both queues"

	// The dead hooks of these messages have committed.
	refunded         = "refunded"
	refundedAccepted = "refunded, accepted"
)

// The IDs of the messages that have passed payments (row format 7).
const (
	retainedPending = "retained, pending"
	retainedDead    = "retained, dead" // its dead hook has committed
)

func newMessage(id string) *message.Message { return message.NewMessage(id, []byte(payload(id))) }

func payload(id string) string { return "payload of " + id + "\x00\xff" }

func payloads(ids ...string) []string {
	var all []string
	for _, id := range ids {
		all = append(all, payload(id))
	}
	return all
}
