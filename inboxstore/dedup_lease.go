package inboxstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// In leased mode, a handler runs outside a transaction, so no lock can protect its inbox row. The row is
// committed with a lease token and an expiry instead, and changes only for the holder of that token.

// TakeLease implements [storeapi.Leases].
func (s sqlProtocol) TakeLease(
	ctx context.Context,
	key inbox.Key,
	d time.Duration,
	firsts *delivery.Firsts,
) (inbox.Outcome, delivery.Lease, error) {
	if err := errors.Join(validateLease(key, d), s.Validate()); err != nil {
		return inbox.InFlight, delivery.Lease{}, err
	}
	return s.leases.takeLease(ctx, key, d, firsts)
}

// takeLease inserts the message's inbox row, and leases it for d under a new token. If the message is not new, the
// returned lease has no token, and holds only the time left on another delivery's lease.
func (s *sqlLeases) takeLease(
	ctx context.Context,
	key inbox.Key,
	d time.Duration,
	firsts *delivery.Firsts,
) (inbox.Outcome, delivery.Lease, error) {
	opts := delivery.BeginOptions{Firsts: firsts}
	outcome, left, err := s.dedup.deduplicate(ctx, key, opts)
	if err == nil && outcome == inbox.Fresh {
		outcome, err = s.dedup.skipIfCompensated(ctx, key, opts)
	}
	if err != nil {
		return outcome, delivery.Lease{Left: left}, err
	}
	if outcome != inbox.Fresh {
		return outcome, delivery.Lease{Left: left}, nil
	}

	// The new inbox row says "processed", as for TryBegin. The same transaction turns it into a lease.
	lease := delivery.Lease{Receipt: rand.Text()}
	err = s.changeLease(ctx, "acquire_lease", key, lease, d.Microseconds())
	return outcome, lease, err
}

// RenewLease implements [storeapi.Leases].
func (s sqlProtocol) RenewLease(ctx context.Context, key inbox.Key, lease delivery.Lease, d time.Duration) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.leases.renew(ctx, key, lease, d)
}

// CompleteLease implements [storeapi.Leases].
func (s sqlProtocol) CompleteLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.leases.complete(ctx, key, lease)
}

// ReleaseLease implements [storeapi.Leases].
func (s sqlProtocol) ReleaseLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.leases.release(ctx, key, lease)
}

// changeLease runs a statement on the message's inbox row, and returns [inbox.ErrLeaseLost] if no row has changed.
// The statement acquire_lease stores the token. The others change the row only if it has that token: renew_lease sets
// the expiry, complete_lease marks the row as processed, and release_lease deletes it. more holds the statement's
// arguments after the consumer, ID and token.
//
// The statement use_indexes_to_change_lease disables table scans only while the table is small, which saves round trips
// on a large one.
func (s *sqlLeases) changeLease(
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

// deleteExpiredLeases deletes the inbox rows that have the key's message ID or idempotency key and an expired lease, so
// that the caller can take the message over. freed reports whether it has deleted a row. left is the time remaining on
// a lease that has not expired.
func (s *sqlDedup) deleteExpiredLeases(ctx context.Context, key inbox.Key) (freed bool, left time.Duration, err error) {
	args := []any{s.lockWaitArg, key.Consumer, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}

	// On SQLite, one statement cannot both delete the expired rows and return the others, so leaseLeft reads the
	// remaining time first. If the dialect lacks that statement, micros stays 0.
	var micros int64
	if _, err := s.db.Row(ctx, s.sql.leaseLeft, args, &micros); err != nil {
		return false, microseconds(micros), err
	}
	if micros > 0 {
		return false, microseconds(micros), nil
	}

	// The statement delete_expired_leases returns the number of deleted rows, and the microseconds left on a lease that
	// it has kept. On PostgreSQL, its third column exists only to restore lock_timeout, so the value is unused.
	var restoredLockTimeout *string
	var deleted, microsAfterDelete int64

	// Table scans are disabled whatever the table's size. The size limit in changeLease suits only statements that
	// look up one row, and expire looks up two. It runs only after a conflict with a leased row, so it can afford the
	// extra round trips.
	err = s.db.WithoutScansThenRestore(func(ctx context.Context) error {
		_, err := s.db.Row(ctx, "delete_expired_leases", args, &deleted, &microsAfterDelete, &restoredLockTimeout)
		return err
	})(ctx)
	return deleted > 0, microseconds(max(micros, microsAfterDelete)), err
}

// MinLease is the shortest lease duration for a message that is handled outside a transaction.
const MinLease = 100 * time.Millisecond

// validateLease checks the arguments of TakeLease. A key with a Claim is rejected, because its message was stored by
// Accept, and the subscriber already holds its lease.
func validateLease(key inbox.Key, d time.Duration) error {
	if key.Claim != nil {
		return errors.New("inboxstore: the inbox is already delivering this message under a lease; call TryBegin instead of TakeLease")
	}
	if d < MinLease {
		return fmt.Errorf("inboxstore: the lease is %s; use at least %s", d, MinLease)
	}
	return key.Validate()
}

// sqlLeases takes and ends the leases of inbox rows. Its methods run in the transaction of ctx.
type sqlLeases struct {
	db    *sqlrun.Runner
	dedup *sqlDedup
}

// newSQLLeases returns the leases whose statements db runs.
func newSQLLeases(db *sqlrun.Runner, dedup *sqlDedup) *sqlLeases {
	return &sqlLeases{db: db, dedup: dedup}
}

// renew makes the lease expire d from now, or returns [inbox.ErrLeaseLost].
func (s *sqlLeases) renew(ctx context.Context, key inbox.Key, lease delivery.Lease, d time.Duration) error {
	return s.changeLease(ctx, "renew_lease", key, lease, d.Microseconds())
}

// complete marks the leased message as processed, or returns [inbox.ErrLeaseLost].
func (s *sqlLeases) complete(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	return s.changeLease(ctx, "complete_lease", key, lease)
}

// release ends the lease of an unprocessed message, or returns [inbox.ErrLeaseLost].
func (s *sqlLeases) release(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	// A message that Accept stored has no lease in its inbox row. The Subscriber owns its lease, and ends it after the
	// nack, so it only needs to know that the handler has stored no outcome.
	if c := acceptedClaim(s.db.Work(), key); c != nil {
		c.noteRolledBack()
		return nil
	}
	return s.changeLease(ctx, "release_lease", key, lease)
}

// releaseIfHeld deletes the inbox row of a broker's message if it still has the lease. A lost lease is no error. The
// transaction of ctx must have table scans disabled.
func (s *sqlLeases) releaseIfHeld(ctx context.Context, consumer, id string, lease delivery.Lease) error {
	_, err := s.db.Exec(ctx, "release_lease", consumer, id, lease.Receipt)
	return err
}
