package outboxstore

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Lease identifies a leased row and the claim that leased it.
type Lease struct {
	// Seq is the row's sequence number.
	Seq int64
	// Receipt is the lease token, an opaque value that is new for every claim. Do not log it.
	Receipt string
}

// String describes the row without the lease token.
func (l Lease) String() string { return fmt.Sprintf("outbox row %d", l.Seq) }

// GoString returns the same text as String, so that %#v does not print the lease token.
func (l Lease) GoString() string { return l.String() }

// Release describes a lease to end with [Store.Release].
type Release struct {
	Lease Lease
	// Delay is the time until the row is due again. If it is 0, the row keeps its due time and
	// therefore its position in the claim order.
	Delay time.Duration

	outageError string // why the publish has failed, if it did; see [outageReason]

	//lint:ignore U1000 package backend reaches the field through its promoted methods
	releaseOptions
}

// releaseOptions holds the fields of a [Release] that only the library sets.
type releaseOptions = backend.Handle[storage.ReleaseOptions]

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

// Complete marks rows that [Store.Claim] has leased as published, and returns the number of rows
// changed. If keep is true, the rows are retained until they are purged, so that duplicates are
// still detected. Otherwise they are deleted.
//
// The following rules apply to Complete and [Store.Release]:
//
//   - They update only the rows whose lease token still matches.
//   - They use one transaction, except that Complete may use two. It can be repeated after an error.
//   - They return a [*LeaseLostError] that lists any other rows.
//   - They ignore the cancellation of ctx, and time out after 10 seconds.
func (s *Store) Complete(ctx context.Context, leases []Lease, keep bool) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	return s.queue.complete(ctx, leases, keep)
}

// Release ends leases without counting a rejection, so that the rows can be claimed again. It
// returns the number of rows changed. See [Store.Complete] for the handling of lost leases.
func (s *Store) Release(ctx context.Context, releases []Release) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	return s.queue.release(ctx, releases)
}

// release ends the leases, and rewinds the cursors so that the next claim finds the rows again.
func (q *sqlQueue) release(ctx context.Context, releases []Release) (int, error) {
	// The list can be empty, because the inbox removes the messages whose retry it has stored itself. The rewind below
	// would then be needless.
	if len(releases) == 0 {
		return 0, nil
	}

	list := make([]wireLease, len(releases))
	rewind := backend.Of(releases[0]).Rewind
	for i, r := range releases {
		rewind = rewind.Union(backend.Of(r).Rewind)
		list[i] = wireLease{
			Seq:        r.Lease.Seq,
			LeaseToken: r.Lease.Receipt,
			Delay:      max(0, r.Delay.Microseconds()),
			Error:      r.outageError,
			Unused:     r.attemptsToUndo(),
		}
	}

	n, err := q.updateLeasedRows(ctx, leaseChange{op: "release", statement: "release"}, list)

	// Released rows may be due before the position at which claims resume. Rewind after an error too, because a
	// failed release may have committed.
	q.cursors.RewindForRelease(rewind.Filter, rewind.Due, rewind.Seq)

	return n, err
}

// attemptsToUndo returns the number that a release subtracts from a row's attempts.
//
// Every claim counts an attempt, and [Store.Cancel] accepts only a row without attempts. The forwarder sets UndoAttempt
// for rows that it never passed to the publisher, so that those messages can still be canceled.
func (r Release) attemptsToUndo() int {
	if backend.Of(r).UndoAttempt {
		return 1
	}
	return 0
}

// renew implements [storeapi.OutboxProtocol.Renew].
func (q *sqlQueue) renew(ctx context.Context, leases []storage.Lease, lease time.Duration) (int, error) {
	return q.updateLeasedRows(ctx, leaseChange{op: "renew", statement: "renew"}, wireLeases(leases), lease.Microseconds())
}

// validateRenewal returns an error if lease is too short for the database's clock.
func validateRenewal(lease time.Duration) error {
	if lease < time.Millisecond {
		return fmt.Errorf("outboxstore: renew: the lease must be at least 1ms, got %s", lease)
	}
	return nil
}

// leaseChange is an operation on leased rows.
type leaseChange struct {
	op        string // see [LeaseLostError.Op]
	statement string
	// afterUpdate, if not nil, runs after the statement, in its transaction. It gets the sequence numbers of the rows
	// that changed. Reject uses it to record the errors.
	afterUpdate func(ctx context.Context, changed []int64) error
}

// updateLeasedRows runs a statement that releases, renews or rejects the leased rows in list, and returns the
// number of rows changed. The statement's arguments are list, as JSON, followed by more.
func (q *sqlQueue) updateLeasedRows(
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
func (q *sqlQueue) updateInTransaction(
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
// [*LeaseLostError].
func (q *sqlQueue) writeUncanceled(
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
		return 0, fmt.Errorf("outboxstore: %s: %w", op, err)
	}

	return len(changed), lostLeasesError(op, list, changed)
}

// lostLeasesError returns a [*LeaseLostError] for the leases in list whose rows have not changed, or nil if there
// are none.
func lostLeasesError(op string, list []wireLease, changed []int64) error {
	if len(changed) == len(list) {
		return nil
	}

	wasChanged := make(map[int64]bool, len(changed))
	for _, seq := range changed {
		wasChanged[seq] = true
	}

	e := &LeaseLostError{Op: op, Asked: len(list)}
	for _, l := range list {
		if !wasChanged[l.Seq] {
			e.Lost = append(e.Lost, Lease{Seq: l.Seq, Receipt: l.LeaseToken})
		}
	}

	// The lengths also differ if list names a row twice, although no lease was lost.
	if len(e.Lost) == 0 {
		return nil
	}

	return e
}

// wireLeases converts leases to the form that the SQL statements take. It sets only the sequence numbers and lease
// tokens.
func wireLeases[L Lease | storage.Lease](leases []L) []wireLease {
	list := make([]wireLease, len(leases))
	for i := range leases {
		l := Lease(leases[i])
		list[i] = wireLease{Seq: l.Seq, LeaseToken: l.Receipt}
	}
	return list
}
