package delivery

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// An intake is a handler that calls throttle.Intake. It stores a broker's message in the inbox for a throttled
// consumer, which is called its target. This file has what an intake exchanges with the inbox store and with the
// stages.

// IntakeOptions describe the intake that calls the inbox store's Accept method; see [WithIntake].
type IntakeOptions struct {
	// Target is the throttled consumer. The options apply only to the message that Accept stores for it.
	Target string
	// Intake identifies the intake's own inbox row. It is stored in the header of the target's row.
	Intake rowformat.Intake
	// ScopedKey replaces the idempotency key if the envelope has another tenant; see [rowformat.Intake.ScopedKey].
	ScopedKey string
	// KafkaValues holds the encoded context values of watermill-kafka, which are stored in that header too.
	KafkaValues string
	// DeadHookMayHaveRun is set if the message's dead hook may already have committed under the intake's consumer name.
	// The store then checks whether it has, and notes the result in the header, so that the hook does not run again for
	// the target.
	DeadHookMayHaveRun bool
	// AckIfStoredUnchanged is set if an unchanged redelivery must not replace the target's dead message; see
	// [Pipeline.AckIfStoredUnchanged].
	AckIfStoredUnchanged bool
	// IntakeRowIsProcessed is set if the transaction has marked the intake's inbox row as processed. If the target
	// skips the message as a duplicate, the store then deletes that row, because no stored message refers to it.
	IntakeRowIsProcessed bool
	// CompletesLease is set if that transaction is the completion of a leased intake, whose success may be stored.
	CompletesLease bool
	// SkipsConflicts is set if the handler accepts message_id_reused. A conflict then leaves no dead letter.
	SkipsConflicts bool
	// Skipped, if set, receives the reason if the target does not accept the message.
	Skipped *IntakeSkip
}

// IntakeSkip says why a target has not accepted an intake's message. The intake logs it.
type IntakeSkip struct {
	// First is the message that the target already has.
	First First
	// Unverified is set for a duplicate that may be a different message.
	Unverified bool
}

type intakeKey struct{}

// WithIntake returns the context for an intake's call of Accept. The call must pass through an application's wrapper
// of the store, which may encrypt the payload and build new envelopes. Only the context is sure to reach the store.
func WithIntake(ctx context.Context, opts IntakeOptions) context.Context {
	return context.WithValue(ctx, intakeKey{}, opts)
}

// IntakeIn returns the options of [WithIntake], and reports whether ctx has them.
func IntakeIn(ctx context.Context) (IntakeOptions, bool) {
	opts, ok := ctx.Value(intakeKey{}).(IntakeOptions)
	return opts, ok
}

// IntakeStore has the operations of the inbox store that only throttle.Intake calls. They use the transaction of ctx.
type IntakeStore interface {
	// CountWrites returns a number that changes whenever the transaction writes.
	CountWrites(ctx context.Context) (WriteCount, error)
	// Retain keeps the inbox row of in from being deleted when the target's message with the given ID becomes dead.
	Retain(ctx context.Context, target, id string, in rowformat.Intake) error
	// Callers returns the store's record of the consumers that call intakes.
	Callers() *IntakeCallers
}

// WriteCount is the result of [IntakeStore.CountWrites].
type WriteCount struct {
	Writes int64
	Known  bool // false if the database does not count writes
}

// intakeMessages lists the messages that a delivery has passed to intakes.
type intakeMessages struct {
	firstTarget string
	idsByTarget map[string][]string // message IDs, in the order of their first call
}

// RecordIntakeMessage records that an intake stores the message with the given ID for target. One delivery can store
// several messages. If an immediate retry repeats a call, it gets the same results. d may be nil.
//
// earlier is the number of other messages that the delivery has stored for that target before this one. The intake
// includes it in the idempotency key, so that those messages are not duplicates of each other.
//
// sibling is set for every message but the delivery's first. The inbox records a committed dead hook, so that it runs
// only once. The first message shares that record with the broker's message. A sibling must not, or the hook of one
// message would suppress those of the others.
func (d *Delivery) RecordIntakeMessage(target, id string) (earlier int, sibling bool) {
	if d == nil {
		return 0, false
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.intakeMessages == nil {
		d.intakeMessages = &intakeMessages{firstTarget: target, idsByTarget: map[string][]string{}}
	}

	ids := d.intakeMessages.idsByTarget[target]
	earlier = slices.Index(ids, id)
	if earlier < 0 {
		earlier = len(ids)
		d.intakeMessages.idsByTarget[target] = append(ids, id)
	}

	sibling = earlier > 0 || target != d.intakeMessages.firstTarget
	return earlier, sibling
}

// ErrLastAttemptUnfinished asks an intake to retry later, because the target is still finishing an earlier copy of the
// message. For example:
//
//   - The target's copy fails its last attempt, and [IntakeClaim.Return] publishes it to a broker.
//   - The broker delivers it to the intake before the target has recorded that copy as dead.
//   - Accept returns ErrLastAttemptUnfinished, because skipping the message as a duplicate of that copy would lose it.
var ErrLastAttemptUnfinished = errors.New("the throttled consumer has not finished the message's last attempt")

// IntakeClaim is implemented by the claim of an inbox subscriber.
type IntakeClaim interface {
	// Return calls publish, which sends the target's failed message back to a broker. It first deletes the message's
	// inbox row in the intake, which would otherwise skip the returning message as a duplicate.
	Return(ctx context.Context, publish func() error) error
}
