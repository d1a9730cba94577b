package inboxstore

import (
	"cmp"
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// sqlIntakes keeps the two inbox rows of a message from throttle.Intake in step. The intake's row and the target's
// row are inserted together, deleted together when the message becomes dead, and inserted again by a replay.
// A death leaves the intake's row in place if its handler has had other effects; see [rowformat.Intake.Retained].
//
// [Memory] has no such component, because it cannot serve a throttled consumer.
type sqlIntakes struct {
	db    *sqlrun.Runner
	dedup *sqlDedup

	// A custom dialect can lack these statements.
	findRecord      string
	findUnprocessed string
	relabelRecord   string
	countWrites     string
}

func newSQLIntakes(db *sqlrun.Runner, dedup *sqlDedup) sqlIntakes {
	return sqlIntakes{
		db:              db,
		dedup:           dedup,
		findRecord:      db.Choose("find_record"),
		findUnprocessed: db.Choose("find_unprocessed"),
		relabelRecord:   db.Choose("relabel_record"),
		countWrites:     db.Choose("count_writes"),
	}
}

// release deletes the intake's inbox row. Every transition that deletes an accepted message's inbox row calls it,
// except in [byCopy]. in is nil if the message has passed no intake.
func (s sqlIntakes) release(ctx context.Context, in *rowformat.Intake) error {
	if !in.HasRow() || in.Retained {
		return nil
	}

	// Without the inbox row, an earlier failure in the intake would be listed and counted again. A copy that awaits
	// a retry keeps its count.
	var retry string
	_, err := s.db.Row(ctx, s.findRecord, []any{rowformat.RetryQueue(in.Consumer), in.MessageID}, new(int64), &retry)
	if err == nil && retry != recordPending {
		_, err = s.db.Exec(ctx, "forget", in.Consumer, in.MessageID)
	}
	if err == nil {
		_, err = s.db.Exec(ctx, "unstage", in.Consumer, in.MessageID)
	}

	return err
}

// reserve inserts the intake's inbox row again. It returns false if another message has taken the idempotency key.
// The target cannot always tell, because that message can have another tenant or key there.
func (s sqlIntakes) reserve(ctx context.Context, in *rowformat.Intake) (bool, error) {
	if !in.HasRow() {
		return true, nil
	}
	_, holder, err := s.dedup.begin(ctx, in.Key())
	return err == nil && holder == in.MessageID, err // an earlier release leaves a dead message's row in place
}

// Return implements [delivery.IntakeClaim].
func (c *claim) Return(ctx context.Context, publish func() error) error {
	in := c.stored.Intake
	retries, ok := c.store.retries.(*sqlRetries)
	if !ok || c.retry || !in.HasRow() || !updatesInPlace(retries.db) {
		return publish()
	}

	intakes := retries.queue.intakes
	if err := intakes.whileLeased(ctx, c, func(ctx context.Context) error { return intakes.release(ctx, in) }); err != nil {
		return err
	}

	err := publish()
	if err == nil {
		return nil
	}

	return errors.Join(err, intakes.whileLeased(ctx, c, func(ctx context.Context) error {
		_, err := intakes.reserve(ctx, in)
		return err
	}))
}

// whileLeased runs fn in a separate transaction, and discards its writes if held has lost its lease.
func (s sqlIntakes) whileLeased(ctx context.Context, held *claim, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()

	err := s.db.Own(ctx, func(ctx context.Context) error {
		if err := fn(ctx); err != nil {
			return err
		}
		if found, err := s.db.Row(ctx, "lock_record", []any{held.lease.Seq, held.lease.Receipt}, new(record).lockedColumns()...); err != nil || !found {
			return cmp.Or(err, inbox.ErrLeaseLost)
		}
		return nil
	})
	if errors.Is(err, inbox.ErrLeaseLost) {
		return nil
	}

	return wrap("update the intake's deduplication record", err)
}
