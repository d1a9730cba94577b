package sqlrun_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const file = "schema.sql"

var errStale = errors.New("the prepared statement is stale")

// newWork returns an empty database for which errStale is retryable.
func newWork(t *testing.T) *uow.UnitOfWork {
	t.Helper()

	db, err := sql.Open("sqlite", t.TempDir()+"/test.db?_txlock=immediate&_pragma=busy_timeout(5000)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	d := dialect.SQLite
	d.Classify = func(err error) dialect.Class {
		if errors.Is(err, errStale) {
			return dialect.Retryable
		}
		return dialect.SQLite.Classify(err)
	}

	return uow.New(uow.SQL(db), d)
}

func TestMissingStatementIsSkipped(t *testing.T) {
	db := sqlrun.New(newWork(t), file)
	require.Equal(t, "read_schema_version", db.FirstAvailable("missing", "read_schema_version", "inspect_tables"))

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
	db := sqlrun.New(newWork(t), file)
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

// PostgreSQL cannot decode an escape above U+007F in a database with the encoding SQL_ASCII.
func TestJSONEscapesOnlyASCII(t *testing.T) {
	require.Equal(t, "\"a\u2028b\u2029é\"", sqlrun.JSON("a\u2028b\u2029é"))
}
