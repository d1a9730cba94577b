package inboxtx

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// LockLimiter limits how long a transaction waits for a lock.
type LockLimiter struct {
	db   *sqlrun.Runner
	Wait time.Duration // the store's LockWait

	// swapLockTimeout sets the transaction's lock timeout, and returns the previous one. It is [sqlrun.NoStatement] on
	// the databases that have no such setting.
	swapLockTimeout string
}

// NewLockLimiter returns a [LockLimiter] that loads its statements from files.
func NewLockLimiter(files *sqlrun.Loader, wait time.Duration) *LockLimiter {
	db := files.Load("inboxtx.sql")
	return &LockLimiter{db: db, Wait: wait, swapLockTimeout: db.FirstAvailable("swap_lock_timeout")}
}

// Do calls fn with the transaction's lock timeout set to wait, and then restores the previous one, because the
// transaction may continue. If fn fails, the rollback restores it. The statement sets a timeout and returns the
// previous one. On MySQL, MariaDB and SQLite, the connection's timeout applies.
func (s *LockLimiter) Do(ctx context.Context, wait time.Duration, fn func() error) error {
	var before string
	if _, err := s.db.Row(ctx, s.swapLockTimeout, []any{LockTimeout(wait)}, &before); err != nil {
		return err
	}

	if err := fn(); err != nil {
		return err
	}

	_, err := s.db.Row(ctx, s.swapLockTimeout, []any{before}, new(string))
	return err
}
