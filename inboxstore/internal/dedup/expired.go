package dedup

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
)

// deleteExpiredLeases deletes the inbox rows that have the key's message ID or idempotency key and an expired lease, so
// that the caller can take the message over. freed reports whether it has deleted a row. left is the time remaining on
// a lease that has not expired.
func (s *Table) deleteExpiredLeases(ctx context.Context, key inbox.Key) (freed bool, left time.Duration, err error) {
	args := []any{s.lockWaitArg, key.Consumer, key.MessageID, key.Tenant, inboxtx.Nullable(key.IdempotencyKey)}

	// On SQLite, one statement cannot both delete the expired rows and return the others, so leaseLeft reads the
	// remaining time first. If the dialect lacks that statement, micros stays 0.
	var micros int64
	if _, err := s.db.Row(ctx, s.sql.leaseLeft, args, &micros); err != nil {
		return false, inboxtx.Microseconds(micros), err
	}
	if micros > 0 {
		return false, inboxtx.Microseconds(micros), nil
	}

	// The statement delete_expired_leases returns the number of deleted rows, and the microseconds left on a lease that
	// it has kept. On PostgreSQL, its third column exists only to restore lock_timeout, so the value is unused.
	var restoredLockTimeout *string
	var deleted, microsAfterDelete int64

	// Table scans are disabled whatever the table's size. The size limit in change suits only statements that
	// look up one row, and expire looks up two. It runs only after a conflict with a leased row, so it can afford the
	// extra round trips.
	err = s.db.WithoutScansThenRestore(func(ctx context.Context) error {
		_, err := s.db.Row(ctx, "delete_expired_leases", args, &deleted, &microsAfterDelete, &restoredLockTimeout)
		return err
	})(ctx)
	return deleted > 0, inboxtx.Microseconds(max(micros, microsAfterDelete)), err
}
