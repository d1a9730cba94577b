package dialect_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/lib/pq"
	"github.com/lib/pq/pqerror"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestA7_A19_ClassesOfPostgres(t *testing.T) {
	classes := map[dialect.Class][]string{
		dialect.Retryable:   {"40001", "40P01", "26000"},
		dialect.LockTimeout: {"55P03"},
		dialect.Missing:     {"42P01", "42703", "3F000"},
		dialect.Infrastructure: {
			"08000", "08006", "53100", "53200", "53300", "57P01", "57P02", "57P03", "25006", "58030",
		},
		dialect.Other: {
			"08P01", "23505", "23503", "22021", "22P02", "42601", "42501", "25P02", "40002", "40003", "57014", "55006", "P0001", "XX000", "0A000", "",
		},
	}

	for want, codes := range classes {
		for _, code := range codes {
			for _, err := range []error{&pq.Error{Code: pqerror.Code(code)}, &pgconn.PgError{Code: code}} {
				require.Equal(t, want, dialect.Postgres.Classify(err), "%T %s", err, code)
				require.Equal(t, want, dialect.Postgres.Classify(fmt.Errorf("wrapped: %w", errors.Join(errors.New("other"), err))), code)
				require.False(t, dialect.Connection(err), "an answer of the server is no broken connection")
				require.Equal(t, code == "53100" || code == "58030", dberror.DiskFailure(fmt.Errorf("wrapped: %w", err)), code)
			}
		}
	}

	require.False(t, dberror.DiskFailure(&pgconn.PgError{Code: "53100", Message: `could not write to file "base/pgsql_tmp/pgsql_tmp42.0": No space left on device`}))
	require.False(t, dberror.DiskFailure(&pgconn.PgError{Code: "53100", Message: `konnte Größe des Shared-Memory-Segments »"/PostgreSQL.42"« nicht ändern`}))

	// A stale cached plan is retryable, although its code means "feature not supported".
	const stale = "cached plan must not change result type"
	for _, err := range []error{&pq.Error{Code: "0A000", Message: stale}, &pgconn.PgError{Code: "0A000", Message: stale}} {
		require.Equal(t, dialect.Retryable, dialect.Postgres.Classify(err))
	}

	require.Equal(t, dialect.Other, dialect.Postgres.Classify(nil))
	require.Equal(t, dialect.Other, dialect.Postgres.Classify(io.EOF))
}

// The errors come from a real SQLite database.
func TestA7_A19_ClassesOfSQLite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	open := func(options string) *sql.DB {
		db, err := sql.Open("sqlite", "file:"+path+options)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return db
	}

	db := open("?_txlock=immediate&_pragma=journal_mode(WAL)")
	exec := func(db *sql.DB, statement string) error {
		_, err := db.ExecContext(t.Context(), statement)
		return err
	}

	require.NoError(t, exec(db, `CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER CHECK (n > 0))`))
	require.NoError(t, exec(db, `INSERT INTO t VALUES (1, 1)`))

	class := func(err error) dialect.Class {
		t.Helper()
		require.Error(t, err)
		return dialect.SQLite.Classify(fmt.Errorf("wrapped: %w", err))
	}

	require.Equal(t, dialect.Other, class(exec(db, `INSERT INTO t VALUES (1, 1)`)))
	require.Equal(t, dialect.Other, class(exec(db, `INSERT INTO t VALUES (2, -1)`)))
	require.Equal(t, dialect.Other, class(exec(db, `SELEC`)))
	require.Equal(t, dialect.Missing, class(exec(db, `SELECT 1 FROM nowhere`)))
	require.Equal(t, dialect.Missing, class(exec(db, `SELECT absent FROM t`)))
	require.Equal(t, dialect.Missing, class(exec(db, `INSERT INTO t (absent) VALUES (1)`)))
	require.Equal(t, dialect.Infrastructure, class(exec(open("?mode=ro"), `DELETE FROM t`)))

	nowhere, err := sql.Open("sqlite", "file:"+filepath.Join(path, "no", "directory.db"))
	require.NoError(t, err)
	defer nowhere.Close()

	require.Equal(t, dialect.Infrastructure, class(nowhere.PingContext(t.Context())))

	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, dialect.Retryable, class(exec(db, `INSERT INTO t VALUES (3, 1)`)), "busy")

	require.NoError(t, tx.Rollback())

	// A write from an outdated snapshot has a separate error code.
	deferred := open("")
	tx, err = deferred.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	var n int
	require.NoError(t, tx.QueryRowContext(t.Context(), `SELECT count(*) FROM t`).Scan(&n))
	require.NoError(t, exec(db, `INSERT INTO t VALUES (4, 1)`))

	_, err = tx.ExecContext(t.Context(), `INSERT INTO t VALUES (5, 1)`)
	require.Equal(t, dialect.Retryable, class(err))
	require.NoError(t, tx.Rollback())
}

// MySQLError imitates the driver's error type, with the same type and field names.
type MySQLError struct {
	Number  uint16
	Message string
}

func (e *MySQLError) Error() string { return fmt.Sprint("Error ", e.Number, e.Message) }

func TestA7_A19_ClassesOfMySQL(t *testing.T) {
	for want, numbers := range map[dialect.Class][]uint16{
		dialect.Retryable:      {1213, 1020, 3101},
		dialect.LockTimeout:    {1205, 3572},
		dialect.Missing:        {1146, 1054, 1049},
		dialect.Infrastructure: {1040, 1047, 1053, 1114, 1792, 1836, 1927, 2006, 2013, 3032, 3100, 3796, 3797, 3798, 3799},
		dialect.Other:          {0, 1038, 1062, 1064, 1142, 1406, 1452, 3819, 4025},
	} {
		for _, number := range numbers {
			err := fmt.Errorf("wrapped: %w", errors.Join(errors.New("other"), &MySQLError{Number: number}))
			require.Equal(t, want, dialect.MySQL.Classify(err), number)
			require.Equal(t, number == 1062, dberror.Duplicate(err), number)
			require.Equal(t, number == 1114, dberror.DiskFailure(err), number)
			require.False(t, dialect.Connection(err), "an answer of the server is no broken connection")
		}
	}

	for err, want := range map[*MySQLError]dialect.Class{
		{1290, "The MariaDB server is running with the --read-only option so it cannot execute this statement"}:             dialect.Infrastructure,
		{1290, "The MariaDB server is running with the --secure-file-priv option so it cannot execute this statement"}:      dialect.Other,
		{1180, "Got error 149 - 'Lock deadlock; Retry transaction' during COMMIT"}:                                          dialect.Retryable,
		{1180, `Got error 6 "No such device or address" during COMMIT`}:                                                     dialect.Infrastructure,
		{4031, "The client was disconnected by the server because of inactivity. See wait_timeout and interactive_timeout"}: dialect.Infrastructure,
		{4031, "Referenced trigger 'audit' for the given action time and event type does not exist"}:                        dialect.Other,
		{1114, "The table 'orders' is full"}:                       dialect.Infrastructure,
		{1114, "The table '/tmp/#sql-temptable-1a2b-3-4' is full"}: dialect.Other,
	} {
		require.Equal(t, want, dialect.MySQL.Classify(err), "%v", err)
		require.Equal(t, want == dialect.Infrastructure && err.Number == 1114, dberror.DiskFailure(err), "%v", err)
	}

	require.Equal(t, dialect.Other, dialect.MySQL.Classify(nil))
	require.True(t, dialect.Connection(fmt.Errorf("wrapped: %w", errors.New("invalid connection"))), "the driver's ErrInvalidConn")
	require.False(t, dialect.Connection(errors.New("invalid connection string")))
}

func TestA19_BrokenConnections(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()

	_, dial := (&net.Dialer{Deadline: time.Unix(1, 0)}).Dial("tcp", "127.0.0.1:1") // times out before it connects
	require.Error(t, dial)

	for err, broken := range map[error]bool{
		driver.ErrBadConn: true, sql.ErrConnDone: true, io.EOF: true, io.ErrUnexpectedEOF: true, net.ErrClosed: true, dial: true,
		&net.OpError{Op: "read", Err: errors.New("connection reset by peer")}: true,
		&net.DNSError{Name: "nowhere"}:                                        true, os.ErrDeadlineExceeded: true,
		context.DeadlineExceeded: false, context.Canceled: false, ctx.Err(): false,
		sql.ErrTxDone: false, sql.ErrNoRows: false, errors.New("EOF"): false,
	} {
		require.Equal(t, broken, dialect.Connection(err), "%v", err)
		require.Equal(t, broken, dialect.Connection(fmt.Errorf("wrapped: %w", err)), "%v", err)
	}

	require.True(t, dialect.Connection(errors.Join(ctx.Err(), io.EOF)))
	require.False(t, dialect.Connection(nil))
}

func TestA19_EndedSessionIsABrokenConnection(t *testing.T) {
	for name, c := range map[string]struct {
		err    *pgconn.PgError
		broken bool
	}{
		"pooler lost its server": {err: &pgconn.PgError{Severity: "FATAL", Code: "08P01"}, broken: true},
		"terminated":             {err: &pgconn.PgError{Severity: "FATAL", Code: "57P01"}, broken: true},
		"translated severity":    {err: &pgconn.PgError{Severity: "ВАЖНО", SeverityUnlocalized: "FATAL", Code: "57P01"}, broken: true},
		"server crashed":         {err: &pgconn.PgError{Severity: "PANIC", Code: "58030"}, broken: true},
		"rejected statement":     {err: &pgconn.PgError{Severity: "ERROR", Code: "08P01"}},
		"wrong password":         {err: &pgconn.PgError{Severity: "FATAL", Code: "28P01"}},
		"unknown database":       {err: &pgconn.PgError{Severity: "FATAL", Code: "3D000"}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.broken, dialect.Connection(fmt.Errorf("wrapped: %w", c.err)))
		})
	}
}
