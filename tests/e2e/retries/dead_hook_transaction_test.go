package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// withTx returns a hook that passes its transaction to fn.
func withTx(fn func(*sql.Tx) error) middleware.DeadHook {
	return func(ctx context.Context, _ inbox.Dead) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}
		return fn(tx)
	}
}

// A retry could charge an order that the hook has already refunded.
func TestB14_HookThatCommitsLeavesTheMessageDead(t *testing.T) {
	for name, result := range map[string]error{"succeeds": nil, "fails": errRefund} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.OnDead = withTx(func(tx *sql.Tx) error { return errors.Join(tx.Commit(), result) })
				a.failPermanently()
				a.start().send(msg("a"))
				require.Equal(t, inboxstore.Stored{Dead: 1}, a.stored())
				require.Zero(t, a.hookFailures())
				require.Equal(t, result != nil, a.log.Has("error", errRefund.Error()))
			})
		})
	}
}

// MySQL also rolls back without the driver's knowledge if the hook ignores a deadlock.
func TestB14_HookThatRollsBackDoesNotLoseTheMessage(t *testing.T) {
	for name, rollBack := range map[string]func(*sql.Tx) error{
		"method":    (*sql.Tx).Rollback,
		"statement": func(tx *sql.Tx) error { _, err := tx.Exec("ROLLBACK"); return err },
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.OnDead = withTx(rollBack)
				a.failPermanently()
				a.start().send(msg("a"))
				require.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored())
				require.Equal(t, 1, a.hookFailures())
			})
		})
	}
}
