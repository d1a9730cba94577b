package accept

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An intake is a consumer that only stores its messages for a throttled consumer, the target. Both have an
// inbox row for the message. This file decides what Accept does if the target already has the message's ID or key.
//
// The original is the message that the target already has. While it is unprocessed, it is also called the predecessor.
// Its delivery header ([rowformat.Origin]), an entry in the stored metadata, names the intake through which it came.
//
// The target compares the messages as they are stored, like any accepted messages. But the intake's function can build
// another payload in each run, so a message is also a duplicate if the intake has received it as one.

var errIntakeIDReused = fmt.Errorf("%w; if several intakes share the consumer, "+
	"prefix e.Message.UUID and any e.IdempotencyKey in the function that you pass to throttle.Intake", ident.ErrIDReusedInHandler)

// IntakeQueue is the queue for one call of Accept by throttle.Intake. It stores the message with a delivery header.
// A conflict becomes a "reused-" dead letter of the target, instead of an error.
type IntakeQueue struct {
	*Queue
	opts delivery.IntakeOptions
}

// Validate validates envelopes like the ordinary queue, but allows binary metadata. A broker's message can have
// such metadata, and the delivery header preserves it. The check therefore runs on copies with those bytes masked.
func (q IntakeQueue) Validate(envelopes []outboxstore.Envelope) error {
	checked := make([]outboxstore.Envelope, len(envelopes))
	for i, e := range envelopes {
		checked[i] = e
		if e.Message != nil {
			metadata := make(message.Metadata, len(e.Message.Metadata))
			for key, value := range e.Message.Metadata {
				metadata[maskBinary(key)] = maskBinary(value)
			}
			checked[i] = withMetadata(e, metadata)
		}
	}

	return q.Queue.Validate(checked)
}

// maskBinary replaces each byte that is not valid text with a question mark.
func maskBinary(value string) string {
	return strings.Map(func(r rune) rune {
		if r == 0 || r == utf8.RuneError {
			return '?'
		}
		return r
	}, value)
}

// withMetadata returns e with a new message that has the given metadata. The caller's message is not changed.
func withMetadata(e outboxstore.Envelope, metadata message.Metadata) outboxstore.Envelope {
	msg := message.NewMessage(e.Message.UUID, e.Message.Payload)
	msg.SetContext(e.Message.Context())
	msg.Metadata = metadata
	e.Message = msg
	return e
}

// Append stores the intake's message in the target's queue, with a delivery header that names the intake.
//
// If the target does not accept the message, Append can delete the inbox row that this delivery has inserted in
// the intake; see deleteNewIntakeRow.
func (q IntakeQueue) Append(
	ctx context.Context,
	consumer string,
	envelopes []outboxstore.Envelope,
) ([]outboxstore.Result, error) {
	// An intake stores exactly one message, for its target. Anything else was added by an application's wrapper
	// around the store, and is accepted as usual.
	if consumer != q.opts.Target || len(envelopes) != 1 {
		return q.Queue.Append(ctx, consumer, envelopes)
	}

	var skip delivery.IntakeSkip
	result, err := q.appendOne(ctx, envelopes[0], &skip)
	if err != nil {
		return nil, err
	}
	if q.opts.Skipped != nil {
		*q.opts.Skipped = skip
	}

	result.Conflict = false // Accept must not fail, because no retry could help
	return []outboxstore.Result{result}, nil
}

// appendOne implements Append for the intake's message. If the target does not accept it, skip receives the reason.
func (q IntakeQueue) appendOne(ctx context.Context, e outboxstore.Envelope, skip *delivery.IntakeSkip) (outboxstore.Result, error) {
	// These lookups come first, because the append can replace a dead row.
	predecessor, err := q.findPredecessor(ctx, e.Message.UUID)
	if err != nil {
		return outboxstore.Result{}, err
	}
	compensated, err := q.readIfCompensated(ctx, predecessor)
	if err != nil {
		return outboxstore.Result{}, inboxtx.Wrap("accept", err)
	}

	isResend, err := q.isResend(ctx, e, predecessor)
	if err != nil {
		return outboxstore.Result{}, inboxtx.Wrap("accept", err)
	}

	duplicate := outboxstore.Result{Outcome: outboxstore.AlreadyEnqueued, Envelope: e}
	switch {
	case isResend && compensated != nil:
		skip.First = compensated.AsFirst()
		duplicate.Seq = compensated.Seq
		return duplicate, q.deleteNewIntakeRow(ctx)
	case isResend && q.isRedelivery(e.Message, predecessor):
		duplicate.Seq = predecessor.Seq
		return duplicate, q.deleteNewIntakeRow(ctx)
	}

	origin, err := q.buildOrigin(ctx)
	if err != nil {
		return outboxstore.Result{}, inboxtx.Wrap("accept", err)
	}

	m := &intakeMessage{envelope: e, origin: origin}

	meetsOtherStep, err := q.isDeadOtherStep(ctx, e, predecessor)
	if err != nil {
		return outboxstore.Result{}, inboxtx.Wrap("accept", err)
	}
	if meetsOtherStep {
		skip.First = delivery.First{MessageID: e.Message.UUID, Conflict: true}
		duplicate.Seq = predecessor.Seq
		return duplicate, q.storeOtherStep(ctx, m)
	}

	result, err := q.insert(ctx, m)
	if err != nil {
		return outboxstore.Result{}, err
	}
	if result.Outcome != outboxstore.Enqueued {
		skip.First.MessageID = result.Envelope.Message.UUID
		if compensated != nil && compensated.Seq == result.Seq {
			skip.First = compensated.AsFirst()
		}
		return result, q.finishSkipped(ctx, m, result, skip)
	}

	// The append has kept a dead predecessor if it has another ID or content in the target. Its replay would run the
	// message again.
	if isResend && predecessor.State == record.Dead {
		return result, q.replaceDead(ctx, predecessor.Seq, result.Seq)
	}
	return result, nil
}

// readIfCompensated returns the dead letter of predecessor if its dead hook has committed, and otherwise nil.
// predecessor may be nil.
func (q IntakeQueue) readIfCompensated(ctx context.Context, predecessor *record.Record) (dead *ident.Compensated, err error) {
	if predecessor == nil || predecessor.State != record.Dead {
		return nil, nil
	}

	err = q.db.WithoutScansThenRestore(func(ctx context.Context) error {
		var noClaim *rowclaim.Claim
		dead, err = q.dedup.ReadCompensated(ctx, predecessor.Key, noClaim)
		return err
	})(ctx)
	return dead, err
}

// replaceDead deletes the row deadSeq if it is dead. The row resentSeq then has the only copy of the message, and so
// must not be dropped as ignored.
func (q IntakeQueue) replaceDead(ctx context.Context, deadSeq, resentSeq int64) error {
	replace := q.db.WithoutScansThenRestore(func(ctx context.Context) error {
		if _, err := q.records.DeleteDead(ctx, deadSeq); err != nil {
			return err
		}

		_, err := q.db.Exec(ctx, "inherit_must_run", resentSeq)
		return err
	})
	return inboxtx.Wrap("accept", replace(ctx))
}

// buildOrigin returns the delivery header of the message. The header records whether the dead hook has already
// committed under the intake's name, so that it does not run again for the target.
func (q IntakeQueue) buildOrigin(ctx context.Context) (rowformat.Origin, error) {
	in := q.opts.Intake
	if q.opts.CompletesLease && in.HasRow() {
		forget := func(ctx context.Context) error { return q.hooks.ForgetIntakeSuccess(ctx, &in) }
		if err := q.db.WithoutScansThenRestore(forget)(ctx); err != nil {
			return rowformat.Origin{}, err
		}
	}

	if q.opts.DeadHookMayHaveRun && in.HasRow() {
		row, err := q.dedup.Find(ctx, in.HookKey())
		if err != nil {
			return rowformat.Origin{}, err
		}
		in.Hooked = dedup.IsProcessedOrAccepted(row.State)

		if !in.Hooked {
			in.Hooked, err = q.hooks.CommittedUnderFormerName(ctx, in.Consumer, in.Key())
			if err != nil {
				return rowformat.Origin{}, err
			}
		}
	}

	return rowformat.Origin{Intake: &in, KafkaValues: q.opts.KafkaValues}, nil
}

// findPredecessor returns the target's unprocessed row for this message, or nil. It first looks for the given ID.
// An intake can add a prefix to its IDs, and may have stored the message before it did so. findPredecessor
// therefore also accepts a dead row with the unprefixed ID, if its header names this very message.
func (q IntakeQueue) findPredecessor(ctx context.Context, id string) (*record.Record, error) {
	in := &q.opts.Intake
	predecessor, err := q.findUnprocessed(ctx, id)
	if err != nil {
		return nil, err
	}
	if predecessor != nil {
		return predecessor, nil
	}

	// in.MessageID is the message's ID in the intake, without the prefix. A sibling is a further message that the same
	// delivery stores. Only the first message takes the place of an unprefixed row.
	mayHaveUnprefixedRow := in.HasRow() && !in.Sibling && in.MessageID != id
	if !mayHaveUnprefixedRow {
		return nil, nil
	}

	predecessor, err = q.findUnprocessed(ctx, in.MessageID)
	if err != nil {
		return nil, err
	}
	if predecessor == nil || predecessor.State != record.Dead || !q.namesSameIntakeRow(predecessor.Origin.Intake) {
		return nil, nil
	}

	return predecessor, nil
}

// findUnprocessed returns the target's unprocessed row with the given ID, or nil.
func (q IntakeQueue) findUnprocessed(ctx context.Context, id string) (*record.Record, error) {
	r, err := q.records.FindUnprocessed(ctx, q.opts.Target, id)
	return r, inboxtx.Wrap("accept", err)
}

// isResend reports whether e duplicates predecessor with the content that the intake has received, which the
// application's function may have changed. predecessor may be nil.
func (q IntakeQueue) isResend(ctx context.Context, e outboxstore.Envelope, predecessor *record.Record) (bool, error) {
	if predecessor == nil {
		return false, nil
	}
	if from := predecessor.Origin.Intake; from != nil {
		return q.isDuplicateInIntake(predecessor.Message, from), nil
	}

	// A message that has passed no intake is stored as it was delivered.
	if predecessor.State != record.Dead || q.opts.Intake.Digest == 0 {
		return false, nil
	}

	dead, err := q.readWhole(ctx, predecessor)
	if err != nil {
		return false, err
	}
	if dead == nil { // an operator has discarded it since the lookup
		return false, nil
	}

	received := EnvelopeKey(q.opts.Target, e)
	received.Digest = q.opts.Intake.Digest
	return knownid.Judge(knownid.Earlier{Key: dead.AsCopy().KeyWithDigest()}, received) == knownid.Duplicate, nil
}

// readWhole returns all columns of the row of predecessor, or nil if that row is gone.
func (q IntakeQueue) readWhole(ctx context.Context, predecessor *record.Record) (whole *record.Record, err error) {
	err = q.db.WithoutScansThenRestore(func(ctx context.Context) error {
		whole, err = q.records.Read(ctx, predecessor.Seq)
		return err
	})(ctx)
	return whole, err
}

// isDuplicateInIntake reports whether this intake has received the new message as a duplicate of original, which the
// target stores. from is the original's intake, or nil if it has passed none.
func (q IntakeQueue) isDuplicateInIntake(original *message.Message, from *rowformat.Intake) bool {
	if !q.namesSameIntakeRow(from) {
		return false
	}

	return slices.ContainsFunc(receivedKeys(original, from), func(key inbox.Key) bool {
		return knownid.Judge(knownid.Earlier{Key: key}, q.opts.Intake.Key()) == knownid.Duplicate
	})
}

// receivedKeys returns the keys with which an intake can receive a stored message again. A redelivery has the broker's
// content, whose digest the headers of earlier releases lack. A requeue from the dead-letter topic has the stored content.
func receivedKeys(stored *message.Message, from *rowformat.Intake) []inbox.Key {
	requeued := from.Key()
	requeued.Digest = knownid.Digest(from.MessageID, stored.Payload, stored.Metadata)
	if from.Digest == 0 {
		return []inbox.Key{requeued}
	}
	return []inbox.Key{from.Key(), requeued}
}

// isRedelivery reports whether msg is an unchanged redelivery of the stored predecessor, which it must then not
// replace; see [delivery.IntakeOptions.AckIfStoredUnchanged]. A requeue from a dead-letter topic can have the same
// payload too, so only its position or metadata distinguishes it from a redelivery.
func (q IntakeQueue) isRedelivery(msg *message.Message, predecessor *record.Record) bool {
	from := predecessor.Origin.Intake
	if !q.opts.AckIfStoredUnchanged || !q.namesSameIntakeRow(from) {
		return false
	}

	// A duplicate is not enough, because a producer can correct the payload or the key.
	key := q.opts.Intake.Key()
	key.Consumer = from.Consumer // which can be the intake's former name
	if !slices.Contains(receivedKeys(predecessor.Message, from), key) {
		return false
	}
	if !isDeadLetter(msg) {
		return true
	}

	// On Kafka, a redelivery is the same record, with the same partition, offset and timestamp. A requeue is a new
	// record. For other brokers, msg counts as a redelivery if the stored message already has all its metadata.
	if q.opts.KafkaValues != "" {
		position := introspect.WithKafkaValues(context.Background(), q.opts.KafkaValues)
		return introspect.IsSavedRecord(position, predecessor.Origin.KafkaValues)
	}

	return hasMetadata(predecessor.Message, broker.StableMetadata(msg.Metadata))
}

// finishSkipped handles m, which the target has not accepted, with the result r. It stores a conflict as a dead letter,
// and deletes the intake's inbox row unless m duplicates a processed message. It completes skip, which names the original.
func (q IntakeQueue) finishSkipped(ctx context.Context, m *intakeMessage, r outboxstore.Result, skip *delivery.IntakeSkip) error {
	id := r.Envelope.Message.UUID
	original := r.Envelope.Message.Copy()
	from := rowformat.Decode(q.opts.Target, original).Intake

	// A compensated original is dead too, but will not return.
	if skip.First.DeadSeq == 0 {
		if err := q.requireNotReturning(ctx, id, from); err != nil {
			return err
		}
	}

	match := backend.Of(r)
	letter := NewConflictLetter(q.opts.Target, m.envelope, errIntakeIDReused)
	switch {
	case match.Verdict == knownid.Conflict:
		skip.First.Conflict = !q.isDuplicateInIntake(original, from)
	case q.isOtherStep(m.envelope.Message, original, from, match.Earlier.Key):
		skip.First.Conflict = true
		letter = q.asOtherStep(letter, match.Later.Key, m.envelope.Message)
	}

	if skip.First.Conflict {
		if err := q.storeConflict(ctx, m, letter); err != nil {
			return inboxtx.Wrap("store the conflicting message", err)
		}
		return q.deleteNewIntakeRow(ctx)
	}

	// An inbox row of an earlier release has no digest, and so matches any content.
	earlier := match.Earlier
	skip.Unverified = earlier.Key.Digest == 0 && !earlier.Erased && earlier.Key.IdempotencyKey == ""

	// The intake's row has a digest, which must not outlive an erasure.
	if earlier.Erased {
		return q.deleteNewIntakeRow(ctx)
	}

	// If the original is processed, it cannot become dead and free its ID and key again, so the intake's row can stay.
	// That does not hold if m has another idempotency key, which the target has not recorded.
	key := m.envelope.IdempotencyKey
	if key == "" || key == r.Envelope.IdempotencyKey {
		state, err := q.dedup.State(ctx, q.opts.Target, id)
		if err != nil {
			return inboxtx.Wrap("accept", err)
		}
		if state == dedup.Processed {
			return nil
		}
	}

	return q.deleteNewIntakeRow(ctx)
}

// storeConflict stores m as a "reused-" dead letter of the target, unless the handler accepts conflicts.
func (q IntakeQueue) storeConflict(ctx context.Context, m *intakeMessage, letter ConflictLetter) error {
	if q.opts.SkipsConflicts {
		return nil
	}

	letter.Details.Origin = m.origin
	letter.Details.Intake = m.origin.Intake.WithoutRow()

	err := q.retries.InsertDead(ctx, letter.Dead, letter.Details)
	if errors.Is(err, delivery.ErrDuplicate) { // an operator has already replayed this dead letter
		return nil
	}
	return err
}

// isOtherStep reports whether another intake has stored the original of msg, with another payload or other metadata. from
// is that intake, or nil. Intakes that share a target can store one order for different steps, such as its capture and
// its payout. Their common ID or key then does not show that they are one message.
func (q IntakeQueue) isOtherStep(msg, original *message.Message, from *rowformat.Intake, earlier inbox.Key) bool {
	if from == nil || q.isSameIntake(from) {
		return false
	}

	// A digest includes the ID, which differs if only the keys are equal.
	content := inbox.Key{MessageID: earlier.MessageID, Digest: knownid.Digest(earlier.MessageID, msg.Payload, msg.Metadata)}
	return record.Conflicts(earlier, content) || !hasSameMetadata(msg, original)
}

// isDeadOtherStep reports whether predecessor, which may be nil, is the dead letter of another step that the append would
// take for a duplicate of e. The append would then replace it, or skip e if its dead hook has committed.
func (q IntakeQueue) isDeadOtherStep(ctx context.Context, e outboxstore.Envelope, predecessor *record.Record) (bool, error) {
	if predecessor == nil || predecessor.State != record.Dead {
		return false, nil
	}

	from := predecessor.Origin.Intake
	if from == nil || q.isSameIntake(from) {
		return false, nil
	}

	dead, err := q.readWhole(ctx, predecessor)
	if err != nil {
		return false, err
	}
	if dead == nil { // an operator has discarded it since the lookup
		return false, nil
	}

	earlier := dead.AsCopy().KeyWithDigest()
	isDuplicate := !record.Conflicts(earlier, comparedKey(q.opts.Target, e))
	return isDuplicate && q.isOtherStep(e.Message, predecessor.Message, from, earlier), nil
}

// storeOtherStep stores m as a "reused-" dead letter, beside the dead letter of another step.
func (q IntakeQueue) storeOtherStep(ctx context.Context, m *intakeMessage) error {
	letter := NewConflictLetter(q.opts.Target, m.envelope, errIntakeIDReused)
	letter = q.asOtherStep(letter, comparedKey(q.opts.Target, m.envelope), m.envelope.Message)

	if err := q.storeConflict(ctx, m, letter); err != nil {
		return inboxtx.Wrap("store the conflicting message", err)
	}
	return q.deleteNewIntakeRow(ctx)
}

// asOtherStep adapts the dead letter of msg, for which [IntakeQueue.isOtherStep] is true. key is the key of msg.
func (q IntakeQueue) asOtherStep(letter ConflictLetter, key inbox.Key, msg *message.Message) ConflictLetter {
	// Two such messages can differ only in their intakes or metadata, and must not share a row.
	key.IdempotencyKey = fmt.Sprintf("%q %q %q", key.IdempotencyKey, q.opts.Intake.Consumer, broker.StableMetadata(msg.Metadata))
	letter.Dead.MessageID = ident.ReusedID(key)

	// The original has the idempotency key, which would make the replay a duplicate.
	letter.Dead.IdempotencyKey = ""
	return letter
}

// requireNotReturning returns [delivery.ErrLastAttemptUnfinished] if the original is running or dead, and has already
// deleted its inbox row in the intake. The original is then leaving the target, for example to go back to a broker. The
// new delivery may be that very message, so skipping it as a duplicate could lose it.
func (q IntakeQueue) requireNotReturning(ctx context.Context, originalID string, from *rowformat.Intake) error {
	if !from.HasRow() {
		return nil
	}

	original, err := q.findUnprocessed(ctx, originalID)
	if err != nil {
		return err
	}
	if original == nil || original.State == record.Pending {
		return nil
	}

	// If the original still has its inbox row in the intake, it is not leaving. That check is skipped if this delivery
	// has the same ID in the same intake: it has inserted that row itself, so the original's was gone.
	if !q.namesSameIntakeRow(from) {
		row, err := q.dedup.Find(ctx, inbox.Key{Consumer: from.Consumer, MessageID: from.MessageID})
		if err != nil {
			return inboxtx.Wrap("accept", err)
		}
		if row.State != "" {
			return nil
		}
	}

	return delivery.ErrLastAttemptUnfinished
}

// deleteNewIntakeRow deletes the inbox row that this delivery has inserted in the intake, after the target has skipped
// the message as a duplicate. No stored message refers to that row, so nothing would delete it if the original became
// dead. The intake would then keep skipping an ID or key that is free again in the target.
func (q IntakeQueue) deleteNewIntakeRow(ctx context.Context) error {
	if !q.opts.IntakeRowIsProcessed { // this transaction has marked no row as processed
		return nil
	}

	deleteRow := q.db.WithoutScansThenRestore(func(ctx context.Context) error {
		return q.intakes.DeleteInboxRow(ctx, &q.opts.Intake)
	})
	return inboxtx.Wrap("accept", deleteRow(ctx))
}

// isSameIntake reports whether other names this intake, by its current or its former name.
func (q IntakeQueue) isSameIntake(other *rowformat.Intake) bool {
	former := q.dedup.FormerName(q.opts.Intake.Consumer)
	return other.Consumer == q.opts.Intake.Consumer || (former != "" && other.Consumer == former)
}

// namesSameIntakeRow reports whether other, which may be nil, names the inbox row of this delivery.
func (q IntakeQueue) namesSameIntakeRow(other *rowformat.Intake) bool {
	return other.HasRow() && q.isSameIntake(other) && other.MessageID == q.opts.Intake.MessageID
}

// ForIntake returns the queue for one call of Accept by throttle.Intake.
func (s *Queue) ForIntake(opts delivery.IntakeOptions) IntakeQueue {
	return IntakeQueue{Queue: s, opts: opts}
}
