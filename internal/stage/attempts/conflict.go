package attempts

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// A conflict is a message whose ID belongs to a different message. It cannot run under that ID, and an ack would lose
// it. This file stores it as a "reused-" dead letter, which an operator can replay or discard. The dead hook does not
// run, because the message has not failed.
//
// [inboxkey.ReportDuplicate] detects every conflict. Inside the application's middlewares, it halts the delivery, and
// [executor.afterHalt] stores the message. The lookups outside them call [storeWriter.skip].

// skip ends a delivery that must not run, because first has its ID or idempotency key. It returns nil if the delivery
// can be acked.
func (w storeWriter) skip(key inbox.Key, first delivery.First) error {
	conflict := w.reportDuplicate(key, first)
	if conflict == nil {
		return nil
	}
	return w.buryConflict(key, conflict)
}

// skipConflict is skip for a record that the store has rejected with [delivery.ErrConflict].
func (w storeWriter) skipConflict(r identity.Record) error {
	key := r.KeyToCompare()

	// The store's writes ignore a provisional idempotency key, which can still show that the message is a duplicate.
	if key.IdempotencyKey != "" && !r.Details.KeyConfirmed {
		ctx, cancel := w.storeContext()
		defer cancel()

		if first, found := w.findOriginalByID(ctx, r); found {
			return w.skip(key, first)
		}
	}

	return w.skip(key, delivery.First{MessageID: key.MessageID, Conflict: true})
}

// buryConflict stores the message of key as a "reused-" dead letter. It returns nil if the delivery can be acked.
func (w storeWriter) buryConflict(key inbox.Key, cause error) error {
	row := w.record.ForConflict(key)
	f := failedDelivery{kind: reusedID, cause: cause, attempts: 1}
	res := writtenFailure{failedDelivery: f, disposition: decide(w.policy, f)}

	d := w.record.Delivery
	if d.SkippedAsCompensated() {
		res.deadLogLine = logDeadReusedCompensatedID
	}

	switch err := w.writeDead(row, res); {
	case errors.Is(err, delivery.ErrDuplicate): // the ID is erased, or an operator has already replayed this message
		inboxkey.ReportSkipped(w.msg, w.metrics, key, delivery.First{}, w.cfg.Logger)
	case err != nil:
		w.logNotStored(err, row)
		w.backoffs.beginUnacked(w.record.Key, w.policy.backoffBeyondLimit(f.attempts))
		return fmt.Errorf("%w: store a message whose ID is reused: %w", inbox.ErrStore, err)
	default:
		d.Conclude(delivery.Failed, cause)
		w.reportDead(row, res)
	}

	// The inbox subscriber would mark the row of a failed delivery as dead too. These outcomes make it finish the row,
	// and delete the inbox row of an accepted message.
	switch {
	case w.record.Key.Claim != nil:
		d.Conclude(delivery.Filtered, nil)
	case d.Stored != nil:
		d.Conclude(delivery.Duplicate, nil)
	case w.advanceCount > 0: // the rest of the count can belong to the other message
		w.revertAdvanceCount()
	}

	return nil
}

// deadReusedLine returns the log line for a message that is dead because a different message has its ID.
func deadReusedLine() logline.Error {
	line := logDeadInvalid
	line.Detail = "A different message has the same ID. This message is stored as a dead letter."
	line.Remedy = "Discard it if it is a duplicate. Otherwise replay it by its row number."
	return line
}

// findOriginalByID is like [job.findOriginal] for the ID of r. It ignores an original that has only the idempotency key
// of r, because that key may be provisional, or the original may still die and free it.
func (j *job) findOriginalByID(ctx context.Context, r identity.Record) (first delivery.First, found bool) {
	key := r.KeyToCompare()
	key.Claim = nil

	// The key is part of the lookup, because it decides whether a message with this ID is the same one.
	first, found = j.findOriginal(ctx, key)
	if !found || key.IdempotencyKey == "" || first.MessageID == key.MessageID {
		return first, found
	}

	key.IdempotencyKey = ""
	withID, found := j.findOriginal(ctx, key)

	// A processed key makes the message a duplicate, even if yet another message has its ID.
	if withID.Conflict && r.Details.KeyConfirmed && !first.Accepted {
		return first, true
	}
	return withID, found
}

// reportDuplicate acts on first, which a lookup of this stage has found for key. It returns nil unless that is a
// conflict whose message must be kept.
func (j *job) reportDuplicate(key inbox.Key, first delivery.First) error {
	firsts := new(delivery.Firsts)
	firsts.Add(key, first)

	err := inboxkey.ReportDuplicate(j.msg, j.metrics, key, firsts, j.cfg.Logger)
	j.warnIfIDReused()
	return err
}

// warnIfIDReused warns, once per consumer, if any stage has found that a different message has the ID.
func (j *job) warnIfIDReused() {
	key := j.record.Delivery.Conflict()
	if key != nil && j.recordFirstWarning(identity.LogIDReused.Event, key.Consumer) {
		identity.LogIDReused.Log(j.cfg.Logger, inboxkey.LogFields(*key))
	}
}
