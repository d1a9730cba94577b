package single_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

type deadlockError struct{}

func (deadlockError) Error() string { return "deadlock detected" }

func (deadlockError) SQLState() string { return "40P01" }

// firstCommitFails is a driver adapter and its transaction.
type firstCommitFails struct {
	uow.Beginner
	uow.Conn
	err error
}

func (*firstCommitFails) Validate() error { return nil }

func (f *firstCommitFails) Begin(context.Context, sql.TxOptions) (uow.Conn, error) { return f, nil }

func (f *firstCommitFails) Commit(context.Context) (err error) {
	err = f.err
	f.err = nil
	return err
}

func TestA7_ConflictIsLoggedWithItsCause(t *testing.T) {
	b := stagetest.NewBench(t)
	for cause, lockOrder := range map[error]bool{deadlockError{}: true, stagetest.SerializationFailure{}: false} {
		work := uow.New(&firstCommitFails{err: cause}, dialect.Postgres)
		handler := middleware.UnitOfWork(work, b.TxConfig)(stagetest.Returning(nil))

		require.NoError(t, stagetest.Call(t, handler, "m1"))
		require.True(t, b.Log.Has("info", "transaction_conflict", cause.Error()), b.Log)
		require.Equal(t, lockOrder, b.Log.Has("info", "transaction_conflict", cause.Error(), "fixed order"), b.Log)
	}
}
