package inboxstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// applyErasure carries out a plan. It returns errUnstable if the message has changed since c was read.
func (s *Store) applyErasure(ctx context.Context, tx eraseTx, e inbox.Erasure, c *copies, plan erasePlan) error {
	if plan.cancel || plan.failure {
		// Create the failure count before deleting it. A handler that fails now must then wait for
		// this transaction, and requireUnerased sees the erasure.
		if _, err := s.row(ctx, "fail", []any{c.consumer, c.id, "", "", 0}, new(int)); err != nil {
			return err
		}
		if _, err := s.exec(ctx, "forget", c.consumer, c.id); err != nil {
			return err
		}
	}
	if err := s.lockCopies(ctx, tx.cancel, c, c.stored); err != nil {
		return err
	}
	rows := plan.rows
	if plan.cancel {
		seq, err := s.cancelErased(ctx, tx, c, plan.tenant)
		if err != nil {
			return err
		}
		s.wakeAfterCommit(ctx, c.consumer)
		rows = slices.DeleteFunc(slices.Clone(rows), func(f *fact) bool { return !f.copied })
		rows = append(rows, &fact{state: recordProcessed, Finding: inbox.Finding{Seq: seq}})
	}
	for _, row := range rows {
		if err := s.eraseRow(ctx, tx, row); err != nil {
			return err
		}
	}
	_, err := tx.erase.Exec(ctx, "delete_attempts", c.consumer, c.id, e.Tenant)
	return err
}

func (s *Store) eraseRow(ctx context.Context, tx eraseTx, row *fact) error {
	if row.state != recordProcessed { // a dead or retrying copy that another delivery has superseded
		_, err := s.exec(ctx, "unpostpone", row.queue, row.MessageID)
		return err
	}
	var editor any
	if row.copied { // the line identifies the row as an original
		editor = rowformat.EditorLine(row.By)
	}
	if _, err := tx.erase.Exec(ctx, "erase", row.Seq, editor); err != nil {
		return err
	}
	_, err := tx.erase.Exec(ctx, "mark_erased", row.Seq)
	return err
}

// cancelErased cancels an unfinished or dead message, even if it is running, and returns its row
// number. A message that only its broker has gets an empty row, which carries the mark.
func (s *Store) cancelErased(ctx context.Context, tx eraseTx, c *copies, tenant string) (seq int64, err error) {
	row := cmp.Or(c.current(), &fact{})
	if c.ledger == nil {
		for _, key := range c.keys(row) {
			key.Tenant = cmp.Or(key.Tenant, tenant)
			// A dead message has freed its idempotency key. Another tenant's key has another scope.
			if row.state == recordDead || row.Tenant != key.Tenant {
				key.IdempotencyKey = ""
			}
			state, _, err := s.begin(ctx, key)
			if err == nil && state != stateFresh && key.IdempotencyKey != "" { // another message has the key
				key.IdempotencyKey = ""
				state, _, err = s.begin(ctx, key)
			}
			if err != nil || state != stateFresh && key.MessageID == c.id {
				return 0, cmp.Or(err, errUnstable)
			}
			if state == stateFresh && key.MessageID != c.id { // markCanceled sets the time of the other row
				if _, err := tx.cancel.Exec(ctx, "record", c.consumer, key.MessageID, stateProcessed, c.recordTime().UnixMicro()); err != nil {
					return 0, err
				}
			}
		}
	}
	if seq = row.Seq; seq == 0 {
		if seq, err = s.insertEmpty(ctx, c, tenant); err != nil {
			return 0, err
		}
	}
	return seq, s.markCanceled(ctx, tx.cancel, c, seq)
}

func (s *Store) insertEmpty(ctx context.Context, c *copies, tenant string) (seq int64, err error) {
	topic := cmp.Or(c.failure, &fact{}).Topic
	if _, err := s.exec(ctx, "bury", c.consumer, c.id, topic, []byte{}, "{}", "", 0, tenant, nil); err != nil {
		return 0, err
	}
	seq, _, err = s.findRecord(ctx, c.consumer, c.id)
	return seq, err
}

// requireUnerased returns [inbox.ErrInFlight] if a failed message was erased while its handler ran.
// That rolls back the error text, which may contain the erased data, and ends the delivery's
// retries. Call it after writing the failure count, which waits for a concurrent erasure.
func (s *Store) requireUnerased(ctx context.Context, consumer, id string, opts callOptions) error {
	if !mayBeErased(ctx, consumer, id, opts) {
		return nil
	}
	if state, err := s.inboxState(ctx, consumer, id); err != nil || state != stateProcessed {
		return err
	}
	return optional.IgnoreUnsupported(s.optional.cancel.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		c, err := s.readCopies(ctx, tx, consumer, id)
		if err != nil || c.current() == nil || !c.current().Erased {
			return err
		}
		return inbox.ErrInFlight
	}))
}

// mayBeErased reports whether an erasure of the given ID applies to the failure that opts describes.
// A provisional count has no error text to reject. An ID that a middleware changes can be shared
// by other messages, whose failures must still be counted.
func mayBeErased(ctx context.Context, consumer, id string, opts callOptions) bool {
	shared := opts.Broker && !opts.KeyConfirmed && !opts.GeneratedID && heldBy(ctx, inbox.Key{Consumer: consumer, MessageID: id}) == nil
	return !opts.Provisional && !shared
}
