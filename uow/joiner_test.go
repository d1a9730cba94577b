package uow_test

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A16: Join returns an OpError if the transaction has ended or cannot be rolled back to the savepoint. An ordinary
// error from the callback leaves the transaction usable.
func TestA16_JoinSaysWhetherTheTransactionIsLost(t *testing.T) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db"))
	require.NoError(t, err)
	defer db.Close()

	work := uow.New(uow.SQL(db), dialect.SQLite)
	failed := errors.New("failed")
	var kept context.Context
	for _, test := range []struct {
		name string
		fn   func(tx *sql.Tx) error
		lost bool
	}{
		{"fails", func(*sql.Tx) error { return failed }, false},
		{"rolls back", func(tx *sql.Tx) error { return tx.Rollback() }, true},
		{"rolls back by SQL", func(tx *sql.Tx) error { _, err := tx.Exec("ROLLBACK"); return err }, true},
		{"commits and fails", func(tx *sql.Tx) error { return errors.Join(tx.Commit(), failed) }, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			tx, err := db.Begin()
			require.NoError(t, err)

			join := func(fn func(tx *sql.Tx) error) error {
				return work.Join(t.Context(), tx, func(ctx context.Context) error {
					kept = ctx
					return fn(tx)
				})
			}

			var op *uow.OpError
			err = join(test.fn)
			require.Error(t, err)
			require.Equal(t, test.lost, errors.As(err, &op), "%v", err)

			err = join(func(*sql.Tx) error { return nil })
			require.Equal(t, test.lost, errors.As(err, &op), "the next one: %v", err)

			if test.lost {
				require.Equal(t, "join", op.Op)
				require.ErrorIs(t, tx.Commit(), sql.ErrTxDone, "the owner")
			} else {
				require.NoError(t, tx.Commit())
			}

			_, err = work.Conn(kept)
			require.ErrorIs(t, err, uow.ErrEnded, "a context that is kept longer carries nothing")
		})
	}
}
