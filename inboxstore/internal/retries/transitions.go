package retries

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file changes the state of a stored message by locking its row, changing the record, and writing it back. The
// parameter claim is the lease of the subscriber that has delivered the message, or nil if it came directly from a
// broker. Unless its comment says otherwise, a function runs in the transaction of ctx.
//
// A consumer's "main queue" has the consumer's name, and holds its accepted and dead messages. Its retry queue holds
// the retries of a broker's messages.

// insertRetry puts a broker's message in the retry queue, or reschedules it if it is already there. The message is due
// after wait.
func (s *Transitions) insertRetry(ctx context.Context, r *record.Record, wait time.Duration, escape inboxtx.Escape) error {
	// compareOrInsert fails if the row with this ID holds another message, which must not be overwritten.
	if _, _, err := s.compareOrInsert(ctx, r, escape); err != nil {
		return err
	}

	// The statement inserts the row. If the row exists, it instead ends its lease, and sets its error, attempt count
	// and due time.
	var contentType, source, occurredAt any // NULL, because a broker's message lacks them
	return s.enqueue(ctx, r, escape, "upsert_retry", escape(r.LastError.String), r.Attempts,
		r.Key.Tenant, inboxtx.Nullable(r.Key.IdempotencyKey), inboxtx.Nullable(r.OrderingKey), wait.Microseconds(),
		contentType, source, occurredAt, knownid.Arg(r.Key.Digest))
}

// enqueue runs the named statement, which adds a message from a broker to the retry queue. Its arguments are
// [contentArgs] followed by args. The message replaces earlier copies with the same ID, because its producer may
// have corrected it:
//   - A copy in the retry queue keeps its position but gets the new content, unless an operator has
//     edited it.
//   - A dead copy is deleted.
func (s *Transitions) enqueue(
	ctx context.Context,
	r *record.Record,
	escape inboxtx.Escape,
	statement string,
	args ...any,
) error {
	content := contentArgs(r, escape)
	_, state, err := s.records.Find(ctx, r.Queue, r.Key.MessageID)
	if err != nil {
		return err
	}
	queued := state != ""

	// Replacing the content first locks the row, so that it cannot be marked dead with its old payload.
	if queued {
		if err := s.replaceContent(ctx, r, content, r.Origin.KeyConfirmed); err != nil {
			return err
		}
	}

	if _, err := s.db.Exec(ctx, statement, slices.Concat(content, args)...); err != nil {
		return err
	}

	// An operator may have replayed a dead copy since Find ran. The statement above has then found that row and
	// left its old content, so the content is replaced now. In the usual case, the statement has inserted the row with
	// the same payload, and keyConfirmed = false makes replaceContent leave it unchanged.
	if !queued {
		const keyConfirmed = false
		if err := s.replaceContent(ctx, r, content, keyConfirmed); err != nil {
			return err
		}
	}

	// Delete the message's dead row only after the insert. The insert may have waited for a
	// concurrent transaction that created that dead row.
	if err := s.deleteSuperseded(ctx, r); err != nil {
		return err
	}

	return s.setMustRun(ctx, r)
}

// reschedule ends the lease of a failed delivery from the retry queue, and makes its row due after wait. The message
// may have been stored with an estimate of its idempotency key, which reschedule corrects.
func (s *Transitions) reschedule(
	ctx context.Context,
	claim *rowclaim.Claim,
	failed *record.Record,
	wait time.Duration,
	escape inboxtx.Escape,
) error {
	r, err := s.lockWithFailure(ctx, claim, failed)
	if err != nil {
		return err
	}

	r.State = record.Pending
	return s.update(ctx, r, wait, escape)
}

// buryFromBroker marks a broker's message as dead. claim is nil unless the retry queue has delivered it.
func (s *Transitions) buryFromBroker(
	ctx context.Context,
	claim *rowclaim.Claim,
	failed *record.Record,
	escape inboxtx.Escape,
) error {
	if claim != nil {
		r, err := s.lockWithFailure(ctx, claim, failed)
		if err != nil {
			return err
		}
		return s.markDead(ctx, r, escape)
	}

	// The message came directly from a broker, but an earlier failure may have left a row in the
	// retry queue. Insert or update that row and then mark it as dead, so that only one row
	// remains.
	const noWait = 0
	if err := s.insertRetry(ctx, failed, noWait, escape); err != nil {
		return err
	}

	seq, _, err := s.records.Find(ctx, failed.Queue, failed.Key.MessageID)
	if err != nil {
		return err
	}

	r, err := s.lock(ctx, queue.Lease{Seq: seq})
	if err != nil {
		return err
	}

	return s.markDead(ctx, r, escape)
}

// BuryUndecodable marks the stored message that rejection refers to as dead. If the row is a delayed
// retry and another delivery has already processed the message, it deletes the row instead.
//
// The subscriber calls it for a row that cannot be decoded, and so never reaches a handler. No dead hook runs. In a
// separate transaction, BuryUndecodable counts the rejection as an attempt, deletes the failure count, and adds the
// error to the message's history.
func (s *Transitions) BuryUndecodable(ctx context.Context, rejection storage.Rejection) error {
	return inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) error {
		r, err := s.lock(ctx, rejection.Lease)
		if err != nil {
			return err
		}

		r.SetFailure(rejection.Error, r.Attempts+1)
		err = s.markDeadOrReused(ctx, r, escape)
		if errors.Is(err, delivery.ErrDuplicate) {
			return s.records.Delete(ctx, r.Seq)
		}
		if err != nil {
			return err
		}

		if err := s.hooks.RetainSuccesses(ctx, r); err != nil {
			return err
		}
		if err := s.failures.DeleteCount(ctx, r.Key.Consumer, r.Key.MessageID); err != nil {
			return err
		}
		return s.failures.RecordDeath(ctx, r, escape)
	})
}

// markDead marks a stored message as dead. The caller has locked its row. Afterward, the message's
// ID and idempotency key no longer make other messages duplicates, and it no longer blocks later
// messages with its ordering key.
//
// If the ID of a retry belongs to a different message, markDead changes nothing and returns [delivery.ErrConflict].
func (s *Transitions) markDead(ctx context.Context, r *record.Record, escape inboxtx.Escape) error {
	prepare := s.prepareDeathOfAccepted
	if rowformat.IsRetryQueue(r.Queue) {
		prepare = s.prepareDeathOfRetry
	}
	if err := prepare(ctx, r); err != nil {
		return err
	}

	// Dead rows are in the consumer's main queue, wherever they came from.
	r.Queue = r.Key.Consumer
	r.State = record.Dead

	// Invalid makes a retry run only the dead hook, and not the handler. A replay must not inherit that restriction.
	r.Origin.Invalid = ""

	const noDelay = 0
	return s.update(ctx, r, noDelay, escape)
}

// prepareDeathOfRetry frees the place of r in the consumer's main queue.
func (s *Transitions) prepareDeathOfRetry(ctx context.Context, r *record.Record) error {
	// A retry has no inbox row, so another delivery may have processed the message.
	if err := s.lockUnhandled(ctx, r); err != nil {
		return err
	}

	_, state, err := s.records.Find(ctx, r.Key.Consumer, r.Key.MessageID)
	if state == "" {
		return err
	}

	complete, err := s.records.Read(ctx, r.Seq)
	if err != nil {
		return err
	}
	complete.AdoptKeyOf(r)
	if err := s.makeRoomForDeath(ctx, complete); err != nil {
		return err
	}

	// A row that is still there is an earlier death of this message, or has outlived its inbox row.
	_, err = s.records.DeleteInQueue(ctx, r.Key.Consumer, r.Key.MessageID)
	return err
}

// prepareDeathOfAccepted deletes the inbox row of r, and its second one if it came through an intake. Both would make a
// later delivery a duplicate. It also deletes the retry that a broker's delivery of the message may have left.
func (s *Transitions) prepareDeathOfAccepted(ctx context.Context, r *record.Record) error {
	if err := s.intakes.DeleteInboxRow(ctx, r.Origin.Intake); err != nil {
		return err
	}
	if err := s.dedup.Delete(ctx, r.Key.Consumer, r.Key.MessageID); err != nil {
		return err
	}

	return s.DeleteRetry(ctx, r)
}

// lock is like [record.Table.Lock], but returns [inbox.ErrInFlight] instead of nil.
func (s *Transitions) lock(ctx context.Context, lease queue.Lease) (*record.Record, error) {
	r, err := s.records.Lock(ctx, lease)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, inbox.ErrInFlight
	}
	return r, nil
}

// lockWithFailure locks and loads the row that a subscriber has leased. The returned record gets the
// error and attempt count of the failed argument and, for a message from a broker, its tenant and
// idempotency key. Nothing is written.
func (s *Transitions) lockWithFailure(ctx context.Context, claim *rowclaim.Claim, failed *record.Record) (*record.Record, error) {
	r, err := s.lock(ctx, claim.Lease)
	if err != nil {
		return nil, err
	}
	r.LastError = failed.LastError
	r.Attempts = failed.Attempts
	r.AdoptKeyOf(failed)
	return r, nil
}

// update saves the queue, state, tenant, idempotency key, digest, metadata, error and attempt count of r to its row,
// which the caller has locked. It also ends the row's lease, and makes the row due after delay. A dead row gets its
// finish time and must_run.
func (s *Transitions) update(ctx context.Context, r *record.Record, delay time.Duration, escape inboxtx.Escape) error {
	_, err := s.db.Exec(ctx, "update_stored_row", r.Seq, r.Queue, r.State, r.Key.Tenant, inboxtx.Nullable(r.Key.IdempotencyKey),
		escape(r.Metadata()), escape(r.LastError.String), r.Attempts, delay.Microseconds(), knownid.Arg(r.Key.Digest))
	return err
}

// NeverFailed reports whether the leased row is known to have no last error. It briefly locks the row, in a separate
// transaction.
//
// A message without a last error was stored only to wait, for example behind an ordering key. An attempt count of 0
// cannot show that, because a replay resets the count.
func (s *Transitions) NeverFailed(ctx context.Context, claim *rowclaim.Claim) (never bool, err error) {
	err = s.db.InNewTx(ctx, func(ctx context.Context) error {
		r, err := s.lock(ctx, claim.Lease)
		never = err == nil && !r.LastError.Valid
		return err
	})
	if errors.Is(err, inbox.ErrInFlight) { // the lease is lost, or the row is finished
		return false, nil
	}

	return never, err
}
