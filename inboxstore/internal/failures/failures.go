package failures

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Table owns the failure counts and the history of attempts.
type Table struct {
	db      *sqlrun.Runner
	records *record.Table
	dedup   *dedup.Table
	facts   *facts.Reader
	pauses  *pauses.Table // a grace period excludes the time of a pause
	history *activity.History
}

// NewTable returns a [Table] that loads its statements from files.
func NewTable(files *sqlrun.Loader, records *record.Table, dedup *dedup.Table, facts *facts.Reader, paused *pauses.Table) *Table {
	db := files.Load("inbox_failures.sql")
	return &Table{
		db:      db,
		records: records,
		dedup:   dedup,
		facts:   facts,
		pauses:  paused,
		history: activity.NewHistory(db.Work(), storage.Inbox),
	}
}

// HasSuccess reports whether an earlier release has stored a leased handler's success in the failure count of the
// message that Bury is about to store as d. It locks that count, in the transaction of ctx.
func (s *Table) HasSuccess(ctx context.Context, d inbox.Dead, opts record.Options) (bool, error) {
	for _, id := range countedIDs(opts, d) {
		var hadSuccess bool
		if _, err := s.db.Row(ctx, "read_had_success", []any{d.Consumer, id}, &hadSuccess); err != nil {
			return false, err
		}
		if hadSuccess {
			return true, nil
		}
	}

	return false, nil
}

// countedIDs returns the IDs under which the failures of d may have been counted. A message that moves to another row
// as it becomes dead has failed under the ID of its former row.
func countedIDs(o record.Options, d inbox.Dead) []string {
	if o.MovedFrom == "" {
		return []string{d.MessageID}
	}
	return []string{d.MessageID, o.MovedFrom}
}

// Uncount takes back a provisional count, in a separate transaction. With retainFirstCount, a count of 1 stays,
// because it records the failure of an earlier delivery whose message is already stored.
func (s *Table) Uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error {
	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		n, err := s.db.Exec(ctx, "decrement_failure_count", consumer, messageID)
		if err != nil {
			return err
		}
		if n != 0 || retainFirstCount {
			return nil
		}

		// The statement "decrement_failure_count" changes only a count above 1. A count of 1 is undone by deleting its row.
		_, err = s.db.Exec(ctx, "delete_failure_count_of_one", consumer, messageID)
		return err
	})
	return inboxtx.Wrap("decrement failure count", err)
}

// Reset deletes the failure count of a message, in a separate transaction.
func (s *Table) Reset(ctx context.Context, consumer, messageID string) error {
	_, err := s.db.ExecInNewTx(ctx, "delete_failure_count", consumer, messageID)
	return inboxtx.Wrap("reset failure count", err)
}

// count returns the number of failed deliveries of a message. It reads in the transaction of
// ctx if there is one, because a handler may hold the pool's only connection.
func (s *Table) count(ctx context.Context, key inbox.Key) (n int, err error) {
	if sqlrun.InTransaction(ctx, s.db.Work()) {
		return s.readCount(ctx, key)
	}
	err = s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		n, err = s.readCount(ctx, key)
		return err
	})
	return n, err
}

// readCount returns a message's failure count, or 0 if it has none. It runs in the transaction of ctx.
func (s *Table) readCount(ctx context.Context, key inbox.Key) (n int, err error) {
	_, err = s.db.Row(ctx, "read_failure_count", []any{key.Consumer, key.MessageID}, &n)
	return n, err
}

// DeleteCount deletes the failure count of a message, in the transaction of ctx.
func (s *Table) DeleteCount(ctx context.Context, consumer, id string) error {
	_, err := s.db.Exec(ctx, "delete_failure_count", consumer, id)
	return err
}

// CountAcrossStores returns the number of failed deliveries of a message.
//
// The subscriber and the handler can use different stores. Postpone counts in the subscriber's store, and Fail in the
// handler's, so the higher count is returned.
func (s *Table) CountAcrossStores(ctx context.Context, key inbox.Key) (int, error) {
	n, err := s.count(ctx, key)
	if err != nil {
		return 0, inboxtx.Wrap("read failure count", err)
	}

	claim := rowclaim.OfMessage(ctx, key)
	if claim == nil || claim.BelongsTo(s.db.Work()) {
		return n, nil
	}

	other, err := claim.Store.FailureCount(ctx, key)
	if err != nil {
		return 0, err
	}
	return max(n, other), nil
}

// A handler that returns a RetryAfter error gets a grace period, which starts at the message's first failure.
// Failures within that period do not count as attempts; see [Table.isExcused]. The end of a pause moves
// the time of the first failure forward, so that the pause does not use up the period.

// ExtendGrace moves the first failure of the consumer's messages forward by the time that has passed since the given
// time, at most to the present.
func (s *Table) ExtendGrace(ctx context.Context, consumer string, since time.Time) error {
	return s.db.Do(ctx, func(ctx context.Context) error {
		_, err := s.db.Exec(ctx, "extend_grace", consumer, since.UnixMicro())
		return err
	})
}
