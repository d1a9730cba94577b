package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file holds single steps that several state changes share. Each runs in the transaction of ctx. An intake is a
// consumer that stores a broker's messages for a throttled consumer. Such a message has two inbox rows, one for each
// consumer. The intake's row is deleted when the message becomes dead, so a replay must insert it again.
//
// A consumer's queue of accepted messages has the consumer's name, and also holds its dead rows.

// execFenced runs a statement that changes a row only if its lease token matches. It returns
// [inbox.ErrInFlight] if the lease is lost.
func (s *sqlRetries) execFenced(ctx context.Context, statement string, args ...any) error {
	var seq int64
	found, err := s.db.Row(ctx, statement, args, &seq)
	if err != nil {
		return err
	}
	if !found {
		return inbox.ErrInFlight
	}
	return nil
}

// deleteRetry deletes the row of r in the retry queue, if there is one. The retry of a different message stays.
func (s *sqlRetries) deleteRetry(ctx context.Context, r *record) error {
	queue := rowformat.RetryQueue(r.key.Consumer)
	retry, err := s.records.readInQueue(ctx, queue, r.key.MessageID)
	if retry == nil {
		return err
	}
	if !r.duplicates(retry) {
		return nil
	}

	_, err = s.records.deleteInQueue(ctx, queue, r.key.MessageID)
	return err
}

// setMustRun sets must_run in the retry of r, if r or its failure count requires that.
func (s *sqlRetries) setMustRun(ctx context.Context, r *record) error {
	const anyLeaseToken = ""
	return s.records.markMustRun(ctx, r.queue, r.key.MessageID, anyLeaseToken, r.mustRun)
}

// replaceContent overwrites the content, tenant and idempotency key of the row of r in the retry queue, because the
// producer may have corrected the message. content is the result of [contentArgs], and confirmed says whether
// the inbox stage has computed the key. The row stays unchanged if an operator has edited it, or if the payload is
// the same and the key is not confirmed.
func (s *sqlRetries) replaceContent(ctx context.Context, r *record, content []any, confirmed bool) error {
	args := append(content, r.key.Tenant, nullable(r.key.IdempotencyKey), confirmed, knownid.Arg(r.key.Digest))
	_, err := s.db.Exec(ctx, "replace_message", args...)
	return err
}

// insertDeadRow stores a message as dead in the queue of accepted messages. The statement bury inserts a row there, or
// overwrites that of the same message. insertDeadRow then deletes the message's row in the retry queue, if any.
//
// It is used when the application calls Bury itself rather than through the middlewares.
func (s *sqlRetries) insertDeadRow(ctx context.Context, r *record, escape escapeFunc) error {
	// A message that another delivery has processed, or is handling, must not become dead.
	if err := s.lockUnhandled(ctx, r); err != nil {
		return err
	}
	if err := s.makeRoomForDeath(ctx, r); err != nil {
		return err
	}

	if err := s.records.upsertDead(ctx, r, escape); err != nil {
		return err
	}
	return s.deleteRetry(ctx, r)
}

// deleteSuperseded deletes the dead row of a message that also has a row in the retry queue, and sets
// r.mustRun if it does. The dead row of a different message stays.
//
// The newer delivery in the retry queue replaces it, so an operator must not be able to replay the old one. If
// the dead hook has committed, deleteSuperseded returns [ident.ErrCompensated] instead, and the caller rolls back.
func (s *sqlRetries) deleteSuperseded(ctx context.Context, r *record) error {
	dead, err := s.records.readInQueue(ctx, r.key.Consumer, r.key.MessageID)
	if err != nil {
		return err
	}
	if dead == nil || dead.state != storedDead || !r.duplicates(dead) {
		return nil
	}

	// Check that the message still has a row in the retry queue. That row may be unlocked, so a
	// concurrent transaction may have turned it into the dead row found above. Deleting the dead
	// row would then lose the message.
	_, retryState, err := s.records.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil {
		return err
	}
	if retryState == "" {
		return nil
	}

	if r.sparesCompensated {
		row, err := s.dedup.findRow(ctx, hookKeyOf(r.confirmedKey()))
		if err != nil {
			return err
		}
		if row.state != "" {
			return ident.ErrCompensated
		}
	}

	r.mustRun = true

	// discard_dead deletes the row only if it is still dead.
	_, err = s.records.deleteDead(ctx, dead.seq)
	return err
}

// postponeAgain ends the lease of a failed delivery, stores its error and attempt count, and makes its row due after
// wait. Unlike [sqlRetries.reschedule], it leaves the row's tenant and idempotency key unchanged. It returns
// [inbox.ErrInFlight] if the lease is lost.
func (s *sqlRetries) postponeAgain(
	ctx context.Context,
	claim *rowClaim,
	failed *record,
	wait time.Duration,
	escape escapeFunc,
) error {
	return s.execFenced(ctx, "back_off_claimed",
		claim.lease.Seq, claim.lease.Receipt, escape(failed.lastError.String), failed.attempts, wait.Microseconds())
}

// deleteIntakeRowsOfDead deletes the intake's inbox row, which [sqlIntakes.restoreInboxRow] has inserted, for each
// record that a replay has left dead.
func (s *sqlRetries) deleteIntakeRowsOfDead(ctx context.Context, records ...*record) error {
	for _, r := range records {
		if !r.origin.Intake.HasRow() {
			continue
		}

		state, err := s.dedup.inboxState(ctx, r.key.Consumer, r.key.MessageID)
		if err != nil {
			return err
		}

		// If the throttled consumer has an inbox row with this ID, the message is accepted or processed there. The
		// intake's row then stays, so that the intake still recognizes a redelivery.
		if isProcessedOrAccepted(state) {
			continue
		}

		if err := s.intakes.deleteInboxRow(ctx, r.origin.Intake); err != nil {
			return err
		}
	}

	return nil
}
