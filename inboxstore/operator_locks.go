package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Cancel, Reschedule and Erase first read a message without locks, so that they wait for a running handler only if they
// must. They then lock the rows, and start again if the rows have changed. In this file, a [fact] is a row as it was
// read.

// errRowsChanged means that a message's rows have changed between reading and locking them, so the decision must be
// made again.
var errRowsChanged = errors.New("other transactions keep changing the message; try again")

// retryIfRowsChanged calls try again while it returns errRowsChanged. After 10 calls, it returns that error.
func retryIfRowsChanged(try func() error) (err error) {
	const tries = 10
	for range tries {
		err = try()
		if !errors.Is(err, errRowsChanged) {
			break
		}
	}
	return err
}

// stateIfUnclaimed returns the state that the message has without the leases of the selected rows.
//
// Cancel and Reschedule use it for a message that a subscriber has claimed but not started, whose lease they may
// end.
func (c *messageRows) stateIfUnclaimed(selected func(fact) bool) inbox.State {
	rows := slices.Clone(c.allConsumers)
	for i, f := range rows {
		if f.state == storedLeased && selected(f) {
			rows[i].state = storedPending
		}
	}
	return rows.rowsOfConsumer(c.consumer, c.id, c.renames).state()
}

// lockQueued locks the message's rows in the consumer's main queue and retry queue. It first ends the lease of each
// row that a subscriber has claimed but not started. It returns a tooLateError if a delivery has started, and
// errRowsChanged if the message has changed since c was read.
//
// It updates the rows in c to match.
func (s *canceler) lockQueued(ctx context.Context, c *messageRows) error {
	for _, row := range c.queuedRows() {
		if row.state != storedLeased {
			continue
		}

		ended, err := s.unclaim(ctx, c, row.Seq)
		if err != nil {
			return err
		}
		if ended {
			row.state = storedPending
			continue
		}

		// The row's delivery has started. If the message is nevertheless not running, the row is a redundant retry:
		// another delivery has already processed or accepted the message, so this one will be skipped.
		if c.state() == inbox.StateRunning {
			return tooLateError(inbox.StateRunning)
		}
	}

	return s.lockAndRecheck(ctx, c, c.queuedRows())
}

// The statement release_unstarted_claim skips a locked row. A running handler holds the row's lock, but so does a
// subscriber that renews or releases the lease. A renewal or release ends quickly, so the statement is retried with
// backoff, for about 300 ms in total. Waiting for the lock instead could deadlock with a release. SQLite has one writer
// at a time, and needs no retry.
const (
	unclaimRetries = 6
	unclaimBackoff = 5 * time.Millisecond
)

// unclaim ends the lease of row seq, unless its delivery has started. It returns errRowsChanged if the
// message has changed since c was read, for example because the subscriber has released it.
func (s *canceler) unclaim(ctx context.Context, c *messageRows, seq int64) (ended bool, err error) {
	for retries := 0; ; retries++ {
		// A lease's owner has ClaimedSuffix until the delivery starts, and the statement changes only such a row. It
		// makes the row pending, and undoes the attempt that the claim has counted.
		unclaimed, err := s.db.Exec(ctx, "release_unstarted_claim", seq, rowformat.ClaimedSuffix)
		if err != nil {
			return false, err
		}
		if unclaimed > 0 {
			return true, nil
		}

		// Without rows to lock, this only checks that the message is unchanged.
		if err := s.lockAndRecheck(ctx, c, nil); err != nil {
			return false, err
		}

		if retries == unclaimRetries || s.db.Work().Dialect().Name == dialect.SQLite.Name {
			return false, nil
		}
		if !timeutil.Sleep(ctx, timeutil.Doubled(unclaimBackoff, timeutil.NoLimit, retries)) {
			return false, ctx.Err()
		}
	}
}

// lockAndRecheck locks the given rows of c and loads their origins. It returns errRowsChanged if the
// message has changed since c was read.
//
// The origin is the header in a row's metadata, which says under which IDs and keys the message is deduplicated.
func (s *canceler) lockAndRecheck(ctx context.Context, c *messageRows, rows []*fact) error {
	for _, row := range rows {
		// The statement locks the row only if the row still has the state that was read.
		var metadata string
		found, err := s.db.Row(ctx, "lock_row_in_state", []any{row.Seq, row.state}, &metadata)
		if err != nil {
			return err
		}
		if !found {
			return errRowsChanged
		}

		msg, origin := rowformat.Parse(row.queue, c.id, nil, metadata)
		row.origin = origin
		row.uuid = msg.UUID
	}

	reread, err := s.facts.read(ctx, c.id)
	if err != nil {
		return err
	}

	if !c.isUnchangedIn(reread) {
		return errRowsChanged
	}

	return nil
}

// isUnchangedIn reports whether a later read of the message's ID has found the same inbox row and stored rows.
func (c *messageRows) isUnchangedIn(reread facts) bool {
	// Only the rows are compared, so the consumer's renames are not needed.
	current := reread.rowsOfConsumer(c.consumer, c.id, nil)
	return isSameRow(c.inboxRow, current.inboxRow) && slices.EqualFunc(c.stored, current.stored, isSameRow)
}

// isSameRow reports whether two reads of a row found it in the same state. A nil argument is a missing row.
func isSameRow(a, b *fact) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Seq == b.Seq && a.queue == b.queue && a.state == b.state && a.Tenant == b.Tenant && a.digest == b.digest
}
