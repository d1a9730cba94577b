package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Cancel, Reschedule and Erase first read a message without locks, so that they wait for a running
// handler only if they must. They then lock the rows, and start again if the rows have changed.
// In this file, tx runs the statements of inbox_cancel.sql.

var errUnstable = errors.New("other transactions keep changing the message; try again")

// untilStable calls try again while it returns errUnstable.
func untilStable(try func() error) (err error) {
	const tries = 10
	for range tries {
		if err = try(); !errors.Is(err, errUnstable) {
			break
		}
	}
	return err
}

// readCopies reads a message's rows and their marks, without locks.
func (s *Store) readCopies(ctx context.Context, tx optional.Tx, consumer, id string) (*copies, error) {
	if !s.has("find_message") || !s.hasLifecycle() {
		return nil, fmt.Errorf("dialect %s needs find.sql, lifecycle.sql and retry.sql: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	rows, err := s.facts(ctx, id)
	if err == nil {
		err = rows.readMarks(ctx, tx)
	}
	if err != nil {
		return nil, err
	}
	markers, err := s.facts(ctx, rowformat.RenameMarker)
	renames := renameTimes{}
	for _, marker := range markers {
		renames[marker.Consumer] = marker.at
	}
	return rows.copiesOf(consumer, id, renames), err
}

// stateIfUnclaimed returns the state that the message has without the leases of the selected rows.
func (c *copies) stateIfUnclaimed(selected func(fact) bool) inbox.State {
	rows := slices.Clone(c.all)
	for i, f := range rows {
		if f.state == recordLeased && selected(f) {
			rows[i].state = recordPending
		}
	}
	return rows.copiesOf(c.consumer, c.id, c.renames).state()
}

// lockQueued locks the rows of both queues, and ends their leases. It returns a tooLateError if a
// delivery has started.
func (s *Store) lockQueued(ctx context.Context, tx optional.Tx, c *copies) error {
	for _, row := range c.queued() {
		if row.state != recordLeased || !tx.Has("unclaim") {
			continue
		}
		switch n, err := tx.Exec(ctx, "unclaim", row.Seq, rowformat.ClaimedSuffix); {
		case err != nil:
			return err
		case n > 0:
			row.state = recordPending
		case c.state() == inbox.StateRunning: // otherwise the row is a redundant retry
			return tooLateError(inbox.StateRunning)
		}
	}
	return s.lockCopies(ctx, tx, c, c.queued())
}

// lockCopies locks the given rows of c and loads their origins. It returns errUnstable if the
// message has changed since c was read.
func (s *Store) lockCopies(ctx context.Context, tx optional.Tx, c *copies, rows []*fact) error {
	for _, row := range rows {
		var metadata string
		if found, err := tx.Row(ctx, "lock", []any{row.Seq, row.state}, &metadata); err != nil || !found {
			return cmp.Or(err, errUnstable)
		}
		_, row.origin = rowformat.Parse(row.queue, c.id, nil, metadata)
	}
	again, err := s.facts(ctx, c.id)
	if err != nil {
		return err
	}
	same := func(a, b *fact) bool {
		return a == b || a != nil && b != nil && a.Seq == b.Seq && a.queue == b.queue && a.state == b.state && a.Tenant == b.Tenant
	}
	if now := again.copiesOf(c.consumer, c.id, nil); !same(c.ledger, now.ledger) || !slices.EqualFunc(c.stored, now.stored, same) {
		return errUnstable
	}
	return nil
}

// withLockWait calls fn with the lock timeout set to wait. If fn fails, the
// rollback restores the setting. A dialect without the statement uses the connection's timeout.
func (s *Store) withLockWait(ctx context.Context, tx optional.Tx, wait time.Duration, fn func() error) error {
	if !tx.Has("lock_wait") {
		return fn()
	}
	var before string
	if _, err := tx.Row(ctx, "lock_wait", []any{lockBound(wait)}, &before); err != nil {
		return err
	}
	if err := fn(); err != nil {
		return err
	}
	_, err := tx.Row(ctx, "lock_wait", []any{before}, new(string))
	return err
}
