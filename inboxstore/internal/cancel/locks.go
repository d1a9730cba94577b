package cancel

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Cancel, Reschedule and Erase first read a message without locks, so that they wait for a running handler only if they
// must. They then lock the rows, and start again if the rows have changed. In this file, a [facts.Row] is a row as it was
// read.

// ErrRowsChanged means that a message's rows have changed between reading and locking them, so the decision must be
// made again.
var ErrRowsChanged = errors.New("other transactions keep changing the message; try again")

// RetryIfRowsChanged calls try again while it returns ErrRowsChanged. After 10 calls, it returns that error.
func RetryIfRowsChanged(try func() error) (err error) {
	const tries = 10
	for range tries {
		err = try()
		if !errors.Is(err, ErrRowsChanged) {
			break
		}
	}
	return err
}

// lockQueued locks the message's rows in the consumer's main queue and retry queue. It first ends the lease of each
// row that a subscriber has claimed but not started. It returns a tooLateError if a delivery has started, and
// ErrRowsChanged if the message has changed since c was read.
//
// It updates the rows in c to match.
func (s *Canceler) lockQueued(ctx context.Context, c *facts.Message) error {
	for _, row := range c.QueuedRows() {
		if row.RowState != record.Leased {
			continue
		}

		ended, err := s.unclaim(ctx, c, row.Seq)
		if err != nil {
			return err
		}
		if ended {
			row.RowState = record.Pending
			continue
		}

		// The row's delivery has started. If the message is nevertheless not running, the row is a redundant retry:
		// another delivery has already processed or accepted the message, so this one will be skipped.
		if c.State() == inbox.StateRunning {
			return tooLateError(inbox.StateRunning)
		}
	}

	return s.LockAndRecheck(ctx, c, c.QueuedRows())
}

// The statement release_unstarted_claim skips a locked row. A running handler holds the row's lock, but so does a
// subscriber that renews or releases the lease. A renewal or release ends quickly, so the statement is retried with
// backoff, for about 300 ms in total. Waiting for the lock instead could deadlock with a release. SQLite has one writer
// at a time, and needs no retry.
const (
	unclaimRetries = 6
	unclaimBackoff = 5 * time.Millisecond
)

// unclaim ends the lease of row seq, unless its delivery has started. It returns ErrRowsChanged if the
// message has changed since c was read, for example because the subscriber has released it.
func (s *Canceler) unclaim(ctx context.Context, c *facts.Message, seq int64) (ended bool, err error) {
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
		if err := s.LockAndRecheck(ctx, c, nil); err != nil {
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

// LockAndRecheck locks the given rows of c and loads their origins. It returns ErrRowsChanged if the
// message has changed since c was read.
//
// The origin is the header in a row's metadata, which says under which IDs and keys the message is deduplicated.
func (s *Canceler) LockAndRecheck(ctx context.Context, c *facts.Message, rows []*facts.Row) error {
	for _, row := range rows {
		// The statement locks the row only if the row still has the state that was read.
		var metadata string
		found, err := s.db.Row(ctx, "lock_row_in_state", []any{row.Seq, row.RowState}, &metadata)
		if err != nil {
			return err
		}
		if !found {
			return ErrRowsChanged
		}

		msg, origin := rowformat.Parse(row.Queue, c.Id, nil, metadata)
		row.Origin = origin
		row.Uuid = msg.UUID
	}

	reread, err := s.facts.Read(ctx, c.Id)
	if err != nil {
		return err
	}

	if !c.IsUnchangedIn(reread) {
		return ErrRowsChanged
	}

	return nil
}
