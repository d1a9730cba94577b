package delivery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
)

// An intake is a handler that calls throttle.Intake. It stores a broker's message in the inbox for a throttled
// consumer, which is called its target. This file has what an intake exchanges with the inbox store and with the
// stages.

// IntakeOptions are extra arguments for the inbox store's Accept method, if throttle.Intake calls it.
type IntakeOptions struct {
	// Target is the consumer to whose envelope the options apply.
	Target      string
	Intake      rowformat.Intake
	KafkaValues string
	// MayBeHooked is set if the dead hook may have committed under the intake's name.
	MayBeHooked bool
	// KeepIdentical is set if an unchanged redelivery must not replace the target's dead message; see [Pipeline.KeepIdentical].
	KeepIdentical bool
	// HoldsRow is set if the transaction has marked the intake's inbox row as processed.
	HoldsRow bool
	// Reuse, if set, is told if the message supersedes a dead message that has its ID and another payload.
	Reuse ReuseReporter
}

// A ReuseReporter applies a consumer's rules for reused message IDs.
type ReuseReporter interface {
	// ReportReusedID logs message_id_reused. With Strict, it returns the error with which the superseded payload
	// must be stored as a dead letter. Otherwise it returns nil.
	ReportReusedID(inbox.Key) error
}

// IntakeStore has the operations of the inbox store that only throttle.Intake calls. They use the transaction of ctx.
type IntakeStore interface {
	// CountWrites returns a number that changes whenever the transaction writes.
	CountWrites(ctx context.Context) (WriteCount, error)
	// Retain keeps the inbox row of in from being deleted when the target's message with the given ID becomes dead.
	Retain(ctx context.Context, target, id string, in rowformat.Intake) error
}

// WriteCount is the result of [IntakeStore.CountWrites].
type WriteCount struct {
	Writes int64
	Known  bool // false if the database or the dialect does not count writes
}

// transfers lists the messages that a delivery has passed to intakes.
type transfers struct {
	firstTarget string
	ids         map[string][]string // by target
}

// NoteTransfer records that an intake stores the message with the given ID for target. One delivery can store several
// messages. A retry gets the same results. d may be nil.
//
// earlier is the number of earlier messages for that target. The intake includes it in the idempotency key, so that
// those messages are not duplicates of each other. sibling is set for every message but the delivery's first, because
// only the first shares the intake's record of the dead hook.
func (d *Delivery) NoteTransfer(target, id string) (earlier int, sibling bool) {
	if d == nil {
		return 0, false
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.transfers == nil {
		d.transfers = &transfers{firstTarget: target, ids: map[string][]string{}}
	}

	ids := d.transfers.ids[target]
	earlier = slices.Index(ids, id)
	if earlier < 0 {
		earlier = len(ids)
		d.transfers.ids[target] = append(ids, id)
	}

	sibling = earlier > 0 || target != d.transfers.firstTarget
	return earlier, sibling
}

// ErrReturning is returned by Accept if a message arrives between [IntakeClaim.Return] and the death of its original.
var ErrReturning = errors.New("the throttled consumer has not finished the message's last attempt")

// IntakeClaim is implemented by the claim of an inbox subscriber.
type IntakeClaim interface {
	// Return calls publish, which sends a message from an intake back to a broker. The intake does not skip that
	// message, even if it arrives before this delivery has ended.
	Return(ctx context.Context, publish func() error) error
}

// A CollisionError reports that the target of an intake has a different message with the same ID or idempotency key.
type CollisionError struct {
	Target, Original string
	Intake           string // of the original, or ""
	Kind             error  // outboxstore.ErrConflict, whose text names the outbox
}

func (e CollisionError) Error() string {
	original := strconv.Quote(e.Original)
	if e.Intake != "" {
		original += " from the intake " + strconv.Quote(e.Intake)
	}

	return fmt.Sprintf("throttle: consumer %q has a different message with the same ID or idempotency key, %s; if both must run, "+
		"prefix e.Message.UUID and any e.IdempotencyKey in the function that you pass to Intake, and replay this message; otherwise discard it", e.Target, original)
}

func (e CollisionError) Unwrap() error { return e.Kind }
