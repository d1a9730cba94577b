package uow_test

import (
	"context"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestTxOr(t *testing.T) {
	db := open(t)
	work := uow.New(uow.SQLX(db), dialect.SQLite)
	other := openWork(t)
	write := func(ctx context.Context) error {
		on, err := uow.TxOr[sqlx.ExtContext](ctx, work, db)
		if err == nil {
			_, err = on.ExecContext(ctx, `INSERT INTO effects VALUES ('one')`)
		}
		return err
	}
	require.NoError(t, write(t.Context()))
	require.Equal(t, 1, count(t, db))

	var ended context.Context
	require.ErrorIs(t, work.Do(t.Context(), func(ctx context.Context) error {
		ended = ctx
		require.NoError(t, write(ctx))
		require.NoError(t, other.Do(ctx, write), "inside another unit of work")
		_, err := uow.TxOr[interface{ Ping() error }](ctx, work, db)
		require.ErrorIs(t, err, uow.ErrWrongType)
		return errPlanned
	}), errPlanned)
	require.ErrorIs(t, write(ended), uow.ErrEnded)
	require.ErrorIs(t, other.Do(t.Context(), write), uow.ErrNoTransaction)
	require.Equal(t, 1, count(t, db))

	require.NoError(t, write(uow.Detach(ended)))
	require.Equal(t, 2, count(t, db))

	_, err := uow.TxOr(t.Context(), work, db)
	require.ErrorIs(t, err, uow.ErrWrongType, "an inferred type fails even without a transaction")
}
