package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MaxErrorLength is the length, in bytes, at which a row's stored error text is truncated.
const MaxErrorLength = 2048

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
}

// Rejection describes a rejection to record with [Store.Reject].
type Rejection struct {
	Lease Lease
	// Error is the reason for the rejection. It is converted to valid UTF-8 and truncated at
	// [MaxErrorLength] bytes.
	Error string
	// Delay is the time until the row is due again.
	Delay time.Duration
	// Allowed is the number of rejections at which the row becomes dead. Values below 1 are treated
	// as 1.
	Allowed int
	// Hold keeps the row leased until the lease expires, unless this rejection makes the row dead.
	// The forwarder sets it after a publisher panic, so that the row does not immediately crash
	// another process too.
	Hold bool

	unclassified bool // the error is exempt from the default limit of 5
}

type wireLease struct {
	Seq     int64  `json:"seq"`
	Receipt string `json:"receipt"`
	Delay   int64  `json:"delay,omitempty"`
	Error   string `json:"error,omitempty"`
	Allowed int    `json:"allowed,omitempty"`
	Unused  int    `json:"unused,omitempty"`
	Held    bool   `json:"held"`

	unclassified bool
}

// Complete marks leased rows as published and returns the number of rows changed. If keep is true,
// the rows are retained until they are purged, so that duplicates are still detected. Otherwise
// they are deleted.
//
// The following rules apply to Complete, [Store.Release], [Store.Renew] and [Store.Reject]:
//
//   - They update, in one transaction, only the rows whose lease token still matches.
//   - They return a [*LeaseLostError] that lists any other rows.
//   - They ignore the cancellation of ctx, and time out after 10 seconds.
func (s *Store) Complete(ctx context.Context, leases []Lease, keep bool) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	ctx, opts := storage.TakeOptions(ctx)
	statement := "complete"
	if !keep {
		statement = "remove"
	}
	list := plain(leases)
	// Older custom dialects lack the "_claims" statements, which take rows grouped by lease token.
	// Fall back to the statement that takes one lease token per row.
	if !s.db.Has(statement + "_claims") {
		return s.change(ctx, opts, "complete", statement, list, list)
	}
	return s.change(ctx, opts, "complete", statement+"_claims", list, byClaim(leases))
}

// Release ends leases without counting a rejection, so that the rows can be claimed again. It
// returns the number of rows changed. See [Store.Complete] for the handling of lost leases.
func (s *Store) Release(ctx context.Context, releases []Release) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	ctx, opts := storage.TakeOptions(ctx)
	list := make([]wireLease, len(releases))
	for i, r := range releases {
		list[i] = wireLease{Seq: r.Lease.Seq, Receipt: r.Lease.Receipt, Delay: max(0, r.Delay.Microseconds()), Unused: unusedClaims(opts)}
	}
	n, err := s.change(ctx, opts, "release", "release", list, list)
	s.cursors.Released(opts.Filter) // released rows may be due before the scan position
	return n, err
}

// unusedClaims returns the number that a release subtracts from a row's attempts.
func unusedClaims(opts storage.Options) int {
	if opts.Unclaim {
		return 1
	}
	return 0
}

// Renew sets the leases to expire after the duration lease, measured from now on the database
// clock. It returns the number of rows changed. See [Store.Complete] for the handling of lost
// leases.
func (s *Store) Renew(ctx context.Context, leases []Lease, lease time.Duration) (int, error) {
	if lease < time.Millisecond {
		return 0, fmt.Errorf("outboxstore: renew: the lease must be at least 1ms, got %s", lease)
	}
	ctx, opts := storage.TakeOptions(ctx)
	list := plain(leases)
	return s.change(ctx, opts, "renew", "renew", list, list, lease.Microseconds())
}

// Reject records a rejection for each row and returns the number of rows changed. A row that
// reaches its Allowed number of rejections becomes dead. Any other row is retried after its Delay,
// or after its lease expires if Hold is set. See [Store.Complete] for the handling of lost leases.
func (s *Store) Reject(ctx context.Context, rejections []Rejection) (changed int, err error) {
	ctx, opts := storage.TakeOptions(ctx)
	list := rejected(rejections)
	err = storage.RetryEscaped(func(text func(string) string) (err error) {
		for i := range list {
			list[i].Error = text(list[i].Error)
		}
		changed, err = s.change(ctx, opts, "reject", "reject", list, list)
		return err
	})
	return changed, err
}

func rejected(rejections []Rejection) []wireLease {
	list := make([]wireLease, len(rejections))
	for i, r := range rejections {
		list[i] = wireLease{
			Seq: r.Lease.Seq, Receipt: r.Lease.Receipt, Delay: max(0, r.Delay.Microseconds()),
			Error: inbox.Clean(r.Error, MaxErrorLength), Allowed: max(1, r.Allowed), Held: r.Hold, unclassified: r.unclassified,
		}
		if list[i].Error == "" {
			list[i].Error = "rejected" // a dead row must have a nonempty error
		}
	}
	return list
}

// change runs a statement that completes, releases, renews or rejects the leased rows in list, and
// returns the number of rows changed. sent is the statement's JSON argument: the same leases, in
// the form that the statement expects.
func (s *Store) change(ctx context.Context, opts storage.Options, op, statement string, list []wireLease, sent any, more ...any) (int, error) {
	if err := s.Validate(); err != nil || len(list) == 0 {
		return 0, err
	}
	text, err := encodeList(sent)
	if err != nil {
		return 0, fmt.Errorf("outboxstore: %s: %w", op, err)
	}
	var changed []int64
	err = s.settle(ctx, opts.Abort, func(ctx context.Context) error {
		changed = make([]int64, 0, len(list))
		var seq int64
		dest := []any{&seq}
		err := s.runner().Each(ctx, statement, append([]any{text}, more...), func(scan scanFunc) error {
			err := scan(dest...)
			changed = append(changed, seq)
			return err
		})
		if err != nil || statement != "reject" {
			return err
		}
		if err := s.countUnclassified(ctx, list, changed); err != nil {
			return err
		}
		return s.recordRejections(ctx, changed)
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return 0, fmt.Errorf("outboxstore: %s: %w", op, err)
	}
	s.cursors.Enqueue(opts.EndedKeys)
	return len(changed), lost(op, list, changed)
}

func lost(op string, list []wireLease, changed []int64) error {
	if len(changed) == len(list) {
		return nil
	}
	known := make(map[int64]bool, len(changed))
	for _, seq := range changed {
		known[seq] = true
	}
	e := &LeaseLostError{Op: op, Asked: len(list)}
	for _, l := range list {
		if !known[l.Seq] {
			e.Lost = append(e.Lost, Lease{Seq: l.Seq, Receipt: l.Receipt})
		}
	}
	if len(e.Lost) == 0 {
		return nil
	}
	return e
}

func plain(leases []Lease) []wireLease {
	list := make([]wireLease, len(leases))
	for i, l := range leases {
		list[i] = wireLease{Seq: l.Seq, Receipt: l.Receipt}
	}
	return list
}

// wireClaim is the JSON form of rows that share a lease token. Complete runs for every message, and
// the database parses this form twice as fast as one JSON object per row.
type wireClaim struct {
	Receipt string  `json:"receipt"`
	Seqs    []int64 `json:"seqs"`
}

func byClaim(leases []Lease) (claims []wireClaim) {
	at := map[string]int{}
	for _, l := range leases {
		i, known := at[l.Receipt]
		if !known {
			i = len(claims)
			at[l.Receipt], claims = i, append(claims, wireClaim{Receipt: l.Receipt})
		}
		claims[i].Seqs = append(claims[i].Seqs, l.Seq)
	}
	return claims
}

// A row counts all of its rejections. The table of migration 7 records how many of them were
// unclassified errors, which the forwarder exempts from the default limit of 5. If the table or its
// privileges are missing, nothing is exempt.

// maxAssumedUnclassified limits how many rejections are exempt after a failed read of the counts. A row
// therefore becomes dead even if every read fails.
const maxAssumedUnclassified = 1000

// unclassifiedTimeout limits how long claimed rows wait for their counts.
const unclassifiedTimeout = 2 * time.Second

// readUnclassified adds the counts to claimed rows. It runs no query unless a row has failed before.
func (s *Store) readUnclassified(ctx context.Context, claimed []Claimed) {
	if s.queue != nil {
		return
	}
	var failed []int64
	for i := range claimed {
		if claimed[i].Rejections > 0 {
			failed = append(failed, claimed[i].Lease.Seq)
		}
	}
	if len(failed) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(uow.Detach(ctx), unclassifiedTimeout)
	defer cancel()
	list, _ := encodeList(failed) // cannot fail for integers
	counts := map[int64]int{}
	_, err := optional.Query(ctx, s.optional.unclassified, "read", []any{list}, func(scan sqlrun.Scan) (seq int64, err error) {
		var n int
		err = scan(&seq, &n)
		counts[seq] = n
		return seq, err
	})
	for i := range claimed {
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			claimed[i].unclassified = min(claimed[i].Rejections, maxAssumedUnclassified)
		} else if n := counts[claimed[i].Lease.Seq]; n <= claimed[i].Rejections { // a higher count predates a reset of the row
			claimed[i].unclassified = n
		}
	}
}

// countUnclassified updates the counts of the rows that the transaction of ctx has rejected. It
// fails only if the database has rolled back that transaction.
func (s *Store) countUnclassified(ctx context.Context, list []wireLease, rejected []int64) error {
	if s.queue != nil || len(rejected) == 0 {
		return nil
	}
	unclassified := make(map[int64]bool, len(list))
	for _, l := range list {
		unclassified[l.Seq] = l.unclassified
	}
	var seqs []int64
	for _, seq := range rejected {
		if unclassified[seq] {
			seqs = append(seqs, seq)
		}
	}
	err := s.optional.unclassified.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		if err := execList(ctx, tx, "reset", rejected); err != nil {
			return err
		}
		return execList(ctx, tx, "add", seqs)
	})
	if errors.Is(err, uow.ErrRollbackOnly) {
		return err
	}
	return nil
}

// purgeUnclassified is like [Store.purgeMarks], for the counts.
func (s *Store) purgeUnclassified(ctx context.Context, chunk int, last bool) error {
	if s.queue != nil {
		return nil
	}
	return s.optional.unclassifiedSweeper.Sweep(ctx, s.optional.unclassified, chunk, last)
}

// recordRejections adds the errors of the rows that the transaction of ctx has rejected to their
// history. An inbox queue has none, because the inbox store records its failures.
func (s *Store) recordRejections(ctx context.Context, seqs []int64) error {
	if s.queue != nil || len(seqs) == 0 {
		return nil
	}
	return s.optional.history.RecordRejections(ctx, seqs)
}
