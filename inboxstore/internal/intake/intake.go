package intake

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Rows keeps the two inbox rows of a message from throttle.Intake in step. The intake's row and the target's
// row are inserted together, deleted together when the message becomes dead, and inserted again by a replay.
// A death leaves the intake's row in place if its handler has had other effects; see [rowformat.Intake.Retained].
type Rows struct {
	db       *sqlrun.Runner
	records  *record.Table
	failures *failures.Table
	dedup    *dedup.Table
	callers  *delivery.IntakeCallers
}

// NewRows returns [Rows] that load their statements from files.
func NewRows(files *sqlrun.Loader, records *record.Table, dedup *dedup.Table, failures *failures.Table) *Rows {
	db := files.Load("inbox_intake.sql")
	return &Rows{db: db, records: records, dedup: dedup, failures: failures, callers: new(delivery.IntakeCallers)}
}

// DeleteInboxRow deletes the intake's inbox row. Every transition that deletes an accepted message's inbox row calls it.
// It also deletes the message's failure count in the intake, and the reservations of its idempotency key in the target.
//
// A retained row stays. The argument in is nil if the message has passed no intake.
func (s *Rows) DeleteInboxRow(ctx context.Context, in *rowformat.Intake) error {
	if in.HasRow() && !in.Retained {
		if err := s.deleteRowAndFailureCount(ctx, in); err != nil {
			return err
		}
	}
	return s.ReleaseKeys(ctx, in.Reservations())
}

func (s *Rows) deleteRowAndFailureCount(ctx context.Context, in *rowformat.Intake) error {
	// The message may have failed in the intake before it was stored. Only the inbox row hides that failure count from
	// lists, so the count is deleted too. The exception is a second delivery that awaits a retry in
	// the intake's retry queue, which still needs the count.
	_, retryState, err := s.records.Find(ctx, rowformat.RetryQueue(in.Consumer), in.MessageID)
	if err != nil {
		return err
	}
	if retryState != record.Pending {
		if err := s.failures.DeleteCount(ctx, in.Consumer, in.MessageID); err != nil {
			return err
		}
	}

	return s.dedup.Delete(ctx, in.Consumer, in.MessageID)
}

// RestoreInboxRow undoes DeleteInboxRow. It returns false if another message has taken the original idempotency key,
// in the intake or in the target. The target's deduplication cannot always detect that, because the stored message can
// have another tenant or key. If the intake does not deduplicate, it inserts nothing and returns true.
func (s *Rows) RestoreInboxRow(ctx context.Context, in *rowformat.Intake) (bool, error) {
	if !in.HasRow() {
		return true, nil
	}

	row, err := s.dedup.InsertOrRead(ctx, in.Key())
	if err != nil {
		return false, err
	}

	// InsertOrRead returns this message's ID if it has inserted the row, and also if the message still had its row.
	// Both count as success, because a retained row stays, and older versions of the library delete no intake's row.
	if row.Key.MessageID != in.MessageID {
		return false, nil
	}

	_, taken, err := s.ReserveKeys(ctx, in)
	if err != nil {
		return false, err
	}
	if taken == nil {
		return true, nil
	}

	// The message stays dead, so it must not keep its ID and key in the intake.
	if row.State == dedup.Inserted {
		err = s.dedup.Delete(ctx, in.Consumer, in.MessageID)
	}
	return false, err
}

// Return calls publish, which sends the claimed message from an intake back to a broker. Return
// first deletes the message's inbox row in the intake, which would otherwise skip the returning message as a
// duplicate. If publish fails, Return inserts that row again.
func (s *Rows) Return(ctx context.Context, c *rowclaim.Claim, publish func() error) error {
	in := c.Stored.Intake

	// There is no row to delete for a message in the retry queue, or for one without an inbox row in an intake.
	if c.InRetryQueue || !in.HasRow() {
		return publish()
	}

	deleteRow := func(ctx context.Context) error { return s.DeleteInboxRow(ctx, in) }
	if err := s.commitIfLeased(ctx, c, deleteRow); err != nil {
		return err
	}

	publishErr := publish()
	if publishErr == nil {
		return nil
	}

	// The message stays in the target, so it needs its row in the intake again.
	restoreErr := s.commitIfLeased(ctx, c, func(ctx context.Context) error {
		_, err := s.RestoreInboxRow(ctx, in)
		return err
	})
	return errors.Join(publishErr, restoreErr)
}

// commitIfLeased runs fn in a separate transaction, and discards its writes if claim has lost its lease.
//
// A lost lease is not an error, because the message then belongs to another delivery. The lease is checked after fn,
// because the check locks the stored row, and other transactions lock the intake's inbox row first. The opposite order
// could deadlock.
//
// It runs even if ctx is canceled, so that Return can restore the inbox row after a canceled publish.
func (s *Rows) commitIfLeased(ctx context.Context, claim *rowclaim.Claim, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inboxtx.DetachedTimeout)
	defer cancel()

	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		if err := fn(ctx); err != nil {
			return err
		}

		stillLeased, err := s.records.Lock(ctx, claim.Lease)
		if err != nil {
			return err
		}
		if stillLeased == nil {
			return inbox.ErrLeaseLost // rolls back the writes of fn
		}
		return nil
	})
	if errors.Is(err, inbox.ErrLeaseLost) {
		return nil
	}

	return inboxtx.Wrap("update the intake's deduplication record", err)
}
