package retries

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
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
func (s *Transitions) execFenced(ctx context.Context, statement string, args ...any) error {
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

// DeleteRetry deletes the row of r in the retry queue, if there is one. The retry of a different message stays.
func (s *Transitions) DeleteRetry(ctx context.Context, r *record.Record) error {
	queue := rowformat.RetryQueue(r.Key.Consumer)
	retry, err := s.records.ReadInQueue(ctx, queue, r.Key.MessageID)
	if retry == nil {
		return err
	}
	if !r.Duplicates(retry) {
		return nil
	}

	_, err = s.records.DeleteInQueue(ctx, queue, r.Key.MessageID)
	return err
}

// setMustRun sets must_run in the retry of r, if r or its failure count requires that.
func (s *Transitions) setMustRun(ctx context.Context, r *record.Record) error {
	return s.records.SetMustRun(ctx, r.Queue, r.Key.MessageID, r.MustRun)
}

// replaceContent overwrites the content, tenant and idempotency key of the row of r in the retry queue, because the
// producer may have corrected the message. content is the result of [contentArgs], and confirmed says whether
// the inbox stage has computed the key. The row stays unchanged if an operator has edited it, or if the payload is
// the same and the key is not confirmed.
func (s *Transitions) replaceContent(ctx context.Context, r *record.Record, content []any, confirmed bool) error {
	args := append(content, r.Key.Tenant, inboxtx.Nullable(r.Key.IdempotencyKey), confirmed, knownid.Arg(r.Key.Digest))
	_, err := s.db.Exec(ctx, "replace_message", args...)
	return err
}

// insertDeadRow stores a message as dead in the queue of accepted messages. UpsertDead inserts a row there, or
// overwrites that of the same message. insertDeadRow then deletes the message's row in the retry queue, if any.
//
// It is used when the application calls Bury itself rather than through the middlewares.
func (s *Transitions) insertDeadRow(ctx context.Context, r *record.Record, escape inboxtx.Escape) error {
	// A message that another delivery has processed, or is handling, must not become dead.
	if err := s.lockUnhandled(ctx, r); err != nil {
		return err
	}
	if err := s.makeRoomForDeath(ctx, r); err != nil {
		return err
	}

	if err := s.records.UpsertDead(ctx, r, escape); err != nil {
		return err
	}
	return s.DeleteRetry(ctx, r)
}

// deleteSuperseded deletes the dead row of a message that also has a row in the retry queue, and sets
// r.MustRun if it does. The dead row of a different message stays.
//
// The newer delivery in the retry queue replaces it, so an operator must not be able to replay the old one. If
// the dead hook has committed, deleteSuperseded returns [ident.ErrCompensated] instead, and the caller rolls back.
func (s *Transitions) deleteSuperseded(ctx context.Context, r *record.Record) error {
	dead, err := s.records.ReadInQueue(ctx, r.Key.Consumer, r.Key.MessageID)
	if err != nil {
		return err
	}
	if dead == nil || dead.State != record.Dead || !r.Duplicates(dead) {
		return nil
	}

	// Check that the message still has a row in the retry queue. That row may be unlocked, so a
	// concurrent transaction may have turned it into the dead row found above. Deleting the dead
	// row would then lose the message.
	_, retryState, err := s.records.Find(ctx, r.Queue, r.Key.MessageID)
	if err != nil {
		return err
	}
	if retryState == "" {
		return nil
	}

	if r.SparesCompensated {
		row, err := s.dedup.Find(ctx, dedup.HookKeyOf(r.ConfirmedKey()))
		if err != nil {
			return err
		}
		if row.State != "" {
			return ident.ErrCompensated
		}
	}

	r.MustRun = true

	// discard_dead deletes the row only if it is still dead.
	_, err = s.records.DeleteDead(ctx, dead.Seq)
	return err
}

// deleteIntakeRowsOfDead deletes the intake's inbox row, which [intake.Rows.RestoreInboxRow] has inserted, for each
// record that a replay has left dead.
func (s *Transitions) deleteIntakeRowsOfDead(ctx context.Context, records ...*record.Record) error {
	for _, r := range records {
		if !r.Origin.Intake.HasRow() {
			continue
		}

		state, err := s.dedup.State(ctx, r.Key.Consumer, r.Key.MessageID)
		if err != nil {
			return err
		}

		// If the throttled consumer has an inbox row with this ID, the message is accepted or processed there. The
		// intake's row then stays, so that the intake still recognizes a redelivery.
		if dedup.IsProcessedOrAccepted(state) {
			continue
		}

		if err := s.intakes.DeleteInboxRow(ctx, r.Origin.Intake); err != nil {
			return err
		}
	}

	return nil
}

// contentArgs returns the first arguments of the statements that store a message in the retry queue.
func contentArgs(r *record.Record, escape inboxtx.Escape) []any {
	return []any{r.Queue, r.Key.MessageID, escape(r.Topic), r.Payload(), escape(r.Metadata())}
}

// keyArgs returns the arguments that follow contentArgs in the statement insert_blocked.
func keyArgs(r *record.Record) []any {
	return []any{r.Key.Tenant, inboxtx.Nullable(r.Key.IdempotencyKey), inboxtx.Nullable(r.OrderingKey), knownid.Arg(r.Key.Digest)}
}
