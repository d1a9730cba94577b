package sqlrun_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const file = "planner.sql" // it requires no statement

var errStale = errors.New("the prepared statement is stale")

// newWork returns a database whose statements read and write one row, or two rows as index variants.
func newWork(t *testing.T, indexed bool) *uow.UnitOfWork {
	t.Helper()

	db, err := sql.Open("sqlite", t.TempDir()+"/test.db?_txlock=immediate&_pragma=busy_timeout(5000)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	_, err = db.ExecContext(t.Context(), "CREATE TABLE numbers (n INTEGER)")
	require.NoError(t, err)

	d := dialect.SQLite
	d.SQL = fstest.MapFS{file: {Data: fmt.Appendf(nil, `
-- name: has_indexes
SELECT %t;
-- name: read
VALUES (1);
-- name: read_indexed
VALUES (1), (2);
-- name: write
INSERT INTO numbers VALUES (1);
-- name: write_indexed
INSERT INTO numbers VALUES (1), (2);
`, indexed)}}

	d.Classify = func(err error) dialect.Class {
		if errors.Is(err, errStale) {
			return dialect.Retryable
		}
		return dialect.SQLite.Classify(err)
	}

	return uow.New(uow.SQL(db), d)
}

func TestEveryCallSelectsTheIndexVariant(t *testing.T) {
	for indexed, want := range map[bool]int{false: 1, true: 2} {
		work := newWork(t, indexed)
		ctx := t.Context()
		db := sqlrun.New(work, file)

		written, err := db.ExecInNewTx(ctx, "write")
		require.NoError(t, err)
		require.EqualValues(t, want, written)

		rows, err := sqlrun.AllInNewTx(ctx, db, "read", nil, sqlrun.Column[int])
		require.NoError(t, err)
		require.Len(t, rows, want)

		rows, err = optional.Query(ctx, optional.New(work, file), "read", nil, sqlrun.Column[int])
		require.NoError(t, err)
		require.Len(t, rows, want, "a read without a transaction")
	}
}

func TestMissingStatementIsSkipped(t *testing.T) {
	db := sqlrun.New(newWork(t, false), file)
	require.Equal(t, "read", db.FirstAvailable("missing", "read", "write"))

	ctx, cancel := context.WithCancel(t.Context())
	cancel() // any call of the database would fail

	written, err := db.ExecInNewTx(ctx, db.FirstAvailable("missing"))
	require.NoError(t, err)
	require.Zero(t, written)

	found, err := db.Row(ctx, db.FirstAvailable("missing"), nil)
	require.NoError(t, err)
	require.False(t, found)

	_, err = db.RowWithoutTx(ctx, db.FirstAvailable("missing"), nil)
	require.ErrorIs(t, err, errors.ErrUnsupported)
}

func TestFallback(t *testing.T) {
	db := sqlrun.New(newWork(t, false), file)
	errTimeout := errors.New("statement timeout")
	errRepeated := errors.New("the read was repeated")
	again := func() error { return errRepeated }
	for _, test := range []struct{ first, ifRetryable, ifFailed error }{
		{nil, nil, nil},
		{errors.ErrUnsupported, errRepeated, errRepeated},
		{errStale, errRepeated, errRepeated},
		{errTimeout, errTimeout, errRepeated},
	} {
		require.Equal(t, test.ifRetryable, db.RetryInTx(sqlrun.IfRetryable, test.first, again))
		require.Equal(t, test.ifFailed, db.RetryInTx(sqlrun.IfFailed, test.first, again))
	}
}
