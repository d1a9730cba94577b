package sqlqueue

import (
	"context"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file changes leased rows. Release, Renew, Reject and Complete follow the same rules:
//
//   - They update only the rows whose lease token still matches, and return the number of those rows.
//   - They list the other rows in a [*queue.LostLeasesError].
//   - They ignore the cancellation of ctx; see [storage.ForResults].

// wireLease is the JSON form of a lease and of the change to its row.
type wireLease struct {
	Seq        int64  `json:"seq"`
	LeaseToken string `json:"lease_token"`
	Delay      int64  `json:"delay,omitempty"` // in microseconds
	Error      string `json:"error,omitempty"`
	Allowed    int    `json:"allowed,omitempty"` // see [storage.Rejection.Allowed]
	Unused     int    `json:"unused,omitempty"`  // subtracted from the row's attempts
	Held       bool   `json:"held"`              // see [storage.Rejection.Hold]

	Unclassified int `json:"unclassified,omitempty"` // added to the row's unclassified rejections
}

// Release ends the leases, and rewinds the cursors so that the next claim finds the rows again.
func (q *Queue) Release(ctx context.Context, releases []queue.Release) (int, error) {
	// The list can be empty, because the inbox removes the messages whose retry it has stored itself. The rewind below
	// would then be needless.
	if len(releases) == 0 {
		return 0, nil
	}

	list := make([]wireLease, len(releases))
	rewind := releases[0].Options.Rewind
	for i, r := range releases {
		rewind = rewind.Union(r.Options.Rewind)
		list[i] = wireLease{
			Seq:        r.Lease.Seq,
			LeaseToken: r.Lease.Receipt,
			Delay:      max(0, r.Delay.Microseconds()),
			Error:      r.Reason,
		}
		if r.Options.UndoAttempt {
			list[i].Unused = 1
		}
	}

	n, err := q.updateLeasedRows(ctx, leaseChange{op: "release", statement: "release_claims"}, list)

	// Released rows may be due before the position at which claims resume. Rewind after an error too, because a
	// failed release may have committed.
	q.cursors.RewindForRelease(rewind.Filter, rewind.Due, rewind.Seq)

	return n, err
}

// Renew makes the leases expire after the duration lease, measured from now on the database clock.
func (q *Queue) Renew(ctx context.Context, leases []queue.Lease, lease time.Duration) (int, error) {
	return q.updateLeasedRows(ctx, leaseChange{op: "renew", statement: "renew_claims"}, wireLeases(leases), lease.Microseconds())
}

// Reject counts a rejection for each row, stores the error, and schedules the retry or makes the row dead. In the outbox,
// the same transaction adds the errors to the history.
func (q *Queue) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	change := leaseChange{op: "reject", statement: "reject_claims", afterUpdate: q.recordInHistory}
	return q.updateLeasedRows(ctx, change, wireRejections(rejections))
}

// wireRejections converts rejections to the argument of the statement reject_claims.
func wireRejections(rejections []storage.Rejection) []wireLease {
	list := make([]wireLease, len(rejections))
	for i, r := range rejections {
		list[i] = wireLease{
			Seq:        r.Lease.Seq,
			LeaseToken: r.Lease.Receipt,
			Delay:      max(0, r.Delay.Microseconds()),
			Error:      r.StoredError(),
			Allowed:    max(1, r.Allowed),
			Held:       r.Hold,
		}

		if r.Unclassified {
			list[i].Unclassified = 1
		}
	}

	return list
}

// recordInHistory adds the errors of the rejected rows to the outbox's history.
func (q *Queue) recordInHistory(ctx context.Context, rejected []int64) error {
	if q.history == nil || len(rejected) == 0 {
		return nil
	}
	return q.history.RecordRejections(ctx, rejected)
}

// leaseChange is an operation on leased rows.
type leaseChange struct {
	op        string // see [queue.LostLeasesError]
	statement string
	// afterUpdate, if not nil, runs after the statement, in its transaction. It gets the sequence numbers of the rows
	// that changed. Reject uses it to record the errors.
	afterUpdate func(ctx context.Context, changed []int64) error
}

// updateLeasedRows runs a statement that releases, renews or rejects the leased rows in list, and returns the
// number of rows changed. The statement's arguments are list, as JSON, followed by more.
func (q *Queue) updateLeasedRows(
	ctx context.Context, c leaseChange, list []wireLease, more ...any,
) (int, error) {
	return q.writeUncanceled(ctx, c.op, list, func(ctx context.Context) (changed []int64, err error) {
		// RetryEscaped first calls the function with an escape that changes nothing. If the database's encoding, such as
		// LATIN1, cannot represent an error text, it calls the function again with one that escapes non-ASCII characters.
		err = storage.RetryEscaped(func(escape func(string) string) (err error) {
			for i := range list {
				list[i].Error = escape(list[i].Error)
			}

			args := append([]any{sqlrun.JSON(list)}, more...)
			changed, err = q.updateInTransaction(ctx, c, len(list), args)
			return err
		})
		return changed, err
	})
}

// updateInTransaction runs the statement of c with args in a new transaction, and then c.afterUpdate. It returns the
// sequence numbers of the changed rows, of which there are at most maxRows.
//
// The transaction uses Read Committed. If another claim takes over a row concurrently, the statement then sees the new
// lease token and skips the row, where a stricter level could fail.
func (q *Queue) updateInTransaction(
	ctx context.Context, c leaseChange, maxRows int, args []any,
) (changed []int64, err error) {
	err = q.db.InNewTx(ctx, func(ctx context.Context) error {
		// The transaction may be retried, so start each try with an empty result.
		changed = make([]int64, 0, maxRows)
		if err := q.db.Each(ctx, c.statement, args, appendSeq(&changed)); err != nil {
			return err
		}

		if c.afterUpdate == nil {
			return nil
		}
		return c.afterUpdate(ctx, changed)
	}, uow.At(sql.LevelReadCommitted))
	return changed, err
}

// appendSeq returns a function that appends the only column of a row to seqs.
func appendSeq(seqs *[]int64) func(sqlrun.Scan) error {
	var seq int64
	dest := []any{&seq}
	return func(scan sqlrun.Scan) error {
		err := scan(dest...)
		*seqs = append(*seqs, seq)
		return err
	}
}

// uncanceledWriteTimeout is the timeout for a write that ignores the cancellation of the caller's context.
const uncanceledWriteTimeout = 10 * time.Second

// writeUncanceled calls write for the leases in list, and returns the number of rows changed. It ignores the
// cancellation of ctx; see [storage.ForResults].
//
// write returns the sequence numbers of the rows that it changed. The other leases in list are reported in a
// [*queue.LostLeasesError].
func (q *Queue) writeUncanceled(
	ctx context.Context, op string, list []wireLease,
	write func(context.Context) ([]int64, error),
) (int, error) {
	if len(list) == 0 {
		return 0, nil
	}

	writeCtx, cancel := storage.ForResults(ctx, uncanceledWriteTimeout)
	defer cancel()

	changed, err := write(writeCtx)
	if err != nil {
		if storage.PastShutdownDeadline(ctx) {
			err = storage.ErrShutdownDeadline // callers would mistake context.Canceled for a clean shutdown
		}
		return 0, q.wrap(op, err)
	}

	return len(changed), lostLeasesError(op, list, changed)
}

// lostLeasesError returns a [*queue.LostLeasesError] for the leases in list whose rows have not changed, or nil if there
// are none.
func lostLeasesError(op string, list []wireLease, changed []int64) error {
	if len(changed) == len(list) {
		return nil
	}

	wasChanged := make(map[int64]bool, len(changed))
	for _, seq := range changed {
		wasChanged[seq] = true
	}

	e := &queue.LostLeasesError{Op: op, Asked: len(list)}
	for _, l := range list {
		if !wasChanged[l.Seq] {
			e.Leases = append(e.Leases, queue.Lease{Seq: l.Seq, Receipt: l.LeaseToken})
		}
	}

	// The lengths also differ if list names a row twice, although no lease was lost.
	if len(e.Leases) == 0 {
		return nil
	}

	return e
}

// wireLeases converts leases to the form that the SQL statements take. It sets only the sequence numbers and lease
// tokens.
func wireLeases(leases []queue.Lease) []wireLease {
	list := make([]wireLease, len(leases))
	for i, l := range leases {
		list[i] = wireLease{Seq: l.Seq, LeaseToken: l.Receipt}
	}
	return list
}
