package leases

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Table takes and ends the leases of inbox rows. The methods in this file run in the transaction of ctx.
type Table struct {
	db          *sqlrun.Runner
	dedup       *dedup.Table
	completions *groupcommit.Writer[*completion]
}

// NewTable returns a [Table] that loads its statements from files.
func NewTable(files *sqlrun.Loader, dedup *dedup.Table, groups *groupcommit.Database) *Table {
	s := &Table{db: files.Load("inbox_leases.sql"), dedup: dedup}
	s.completions = groupcommit.NewWriter(groups, groupcommit.Kind[*completion]{
		Message:     (*completion).message,
		Write:       s.completeAll,
		AllowsScans: true, // the fence disables them where that is necessary
	})
	return s
}

// Take inserts the message's inbox row, and leases it for d under a new token. If the message is not new, the
// returned lease has no token, and holds only the time left on another delivery's lease.
func (s *Table) Take(
	ctx context.Context,
	key inbox.Key,
	d time.Duration,
	firsts *delivery.Firsts,
) (inbox.Outcome, delivery.Lease, error) {
	opts := delivery.BeginOptions{Firsts: firsts}
	outcome, left, err := s.dedup.Deduplicate(ctx, key, opts)
	if err == nil && outcome == inbox.Fresh {
		outcome, err = s.dedup.SkipIfCompensated(ctx, key, opts)
	}
	if err != nil {
		return outcome, delivery.Lease{Left: left}, err
	}
	if outcome != inbox.Fresh {
		return outcome, delivery.Lease{Left: left}, nil
	}

	// The new inbox row says "processed", as for TryBegin. The same transaction turns it into a lease.
	lease := delivery.Lease{Receipt: rand.Text()}
	err = s.change(ctx, "acquire_lease", key, lease, d.Microseconds())
	return outcome, lease, err
}

// Renew makes the lease expire d from now, or returns [inbox.ErrLeaseLost].
func (s *Table) Renew(ctx context.Context, key inbox.Key, lease delivery.Lease, d time.Duration) error {
	return s.change(ctx, "renew_lease", key, lease, d.Microseconds())
}

// Complete marks the leased message as processed, or returns [inbox.ErrLeaseLost].
func (s *Table) Complete(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	return s.change(ctx, "complete_lease", key, lease)
}

// Release ends the lease of an unprocessed message, or returns [inbox.ErrLeaseLost].
func (s *Table) Release(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	// A message that Accept stored has no lease in its inbox row. The Subscriber owns its lease, and ends it after the
	// nack, so it only needs to know that the handler has stored no outcome.
	if c := rowclaim.Accepted(s.db.Work(), key); c != nil {
		c.NoteRolledBack()
		return nil
	}
	return s.change(ctx, "release_lease", key, lease)
}

// ReleaseIfHeld deletes the inbox row of a broker's message if it still has the lease. A lost lease is no error. The
// transaction of ctx must have table scans disabled.
func (s *Table) ReleaseIfHeld(ctx context.Context, consumer, id string, lease delivery.Lease) error {
	_, err := s.db.Exec(ctx, "release_lease", consumer, id, lease.Receipt)
	return err
}

// change runs a statement on the message's inbox row, and returns [inbox.ErrLeaseLost] if no row has changed.
// The statement acquire_lease stores the token. The others change the row only if it has that token: renew_lease sets
// the expiry, complete_lease marks the row as processed, and release_lease deletes it. more holds the statement's
// arguments after the consumer, ID and token.
//
// The statement use_indexes_to_change_lease disables table scans only while the table is small, which saves round trips
// on a large one.
func (s *Table) change(
	ctx context.Context,
	statement string,
	key inbox.Key,
	lease delivery.Lease,
	more ...any,
) error {
	var n int64
	err := s.db.WithoutScansIfSmall(ctx, "use_indexes_to_change_lease", func() (err error) {
		n, err = s.db.Exec(ctx, statement, append([]any{key.Consumer, key.MessageID, lease.Receipt}, more...)...)
		return err
	})
	if err != nil {
		return fmt.Errorf("inboxstore: %s: %w", statement, err)
	}
	if n == 0 {
		return inbox.ErrLeaseLost
	}

	return nil
}
