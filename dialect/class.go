package dialect

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Class is the category of a database error. It determines how the library reacts, for example
// whether it retries the transaction.
type Class int

const (
	// Other is any error in no other class, such as an invalid statement or invalid data. The
	// caller must handle it.
	Other Class = iota
	// Retryable is a transient failure, such as a serialization failure, a deadlock or a busy
	// database. A retry in a new transaction may succeed.
	Retryable
	// LockTimeout is a timeout while waiting for a lock.
	LockTimeout
	// Infrastructure is a problem of the database server: it is unreachable, shutting down, out of
	// resources or read-only. The library treats it as an outage.
	Infrastructure
	// Missing is a missing table, column or schema, usually because the migrations have not run.
	Missing
)

// Connection reports whether err is a connection failure rather than the server's response to a
// statement. It applies to all dialects, because packages such as database/sql and net define these
// errors.
//
// A FATAL or PANIC error with which PostgreSQL or a pooler ends a session is a connection failure,
// because it does not tell whether the last statement took effect. A rejected login is not.
func Connection(err error) bool {
	return isNetworkFailure(err) ||
		errors.Is(err, driver.ErrBadConn) ||
		errors.Is(err, sql.ErrConnDone) ||
		errors.Is(err, io.EOF) ||
		errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed) ||
		isMySQLConnectionFailure(err) ||
		introspect.EndsSession(err)
}

// isNetworkFailure reports whether err wraps a [net.Error]. It excludes an expired context and SQLite's
// errors, which implement that interface but are not network failures.
func isNetworkFailure(err error) bool {
	var network net.Error
	if !errors.As(err, &network) {
		return false
	}

	// Only the context's own error is excluded. A dial timeout also matches it under errors.Is, but is a network
	// failure.
	if error(network) == context.DeadlineExceeded { //nolint:errorlint // errors.Is would also match a dial timeout
		return false
	}

	return introspect.CodeOf(network).SQLite == 0
}

// isForeign reports whether the unit of work has found that err did not occur in the handler's transaction. Its code
// then says nothing about the state of that transaction or its database.
func isForeign(err error) bool {
	var foreign interface{ FromAnotherConnection() }
	return errors.As(err, &foreign)
}

// classifyPostgres classifies err by its SQLSTATE. See
// https://www.postgresql.org/docs/current/errcodes-appendix.html
func classifyPostgres(err error) Class {
	if isForeign(err) {
		return Other
	}

	code := introspect.CodeOf(err).SQLState
	switch code {
	case "40001", "40P01": // serialization_failure, deadlock_detected
		return Retryable

	// The next two cases mean that a statement was prepared before a migration or failover. A retry prepares it
	// again. 0A000 has other causes too, so its text must match.
	case "26000": // invalid_sql_statement_name
		return Retryable
	case "0A000": // feature_not_supported
		if strings.Contains(err.Error(), "cached plan must not change result type") {
			return Retryable
		}
		return Other

	case "55P03": // lock_not_available
		return LockTimeout
	case "42P01", "42703", "3F000": // undefined_table, undefined_column, invalid_schema_name
		return Missing

	// This code has the prefix of the connection exceptions below, but must not be treated as an outage.
	case "08P01": // protocol_violation; lib/pq causes it if a statement has the wrong number of arguments
		return Other
	case "25006", "58030": // read_only_sql_transaction, io_error
		return Infrastructure
	}

	// These prefixes stand for connection exceptions, insufficient resources, and sessions that the
	// server has ended or cannot accept.
	if strings.HasPrefix(code, "08") || strings.HasPrefix(code, "53") || strings.HasPrefix(code, "57P0") {
		return Infrastructure
	}

	return Other
}

// SQLite's primary result codes. See https://www.sqlite.org/rescode.html
const (
	sqliteGeneric    = 1
	sqliteBusy       = 5
	sqliteLocked     = 6
	sqliteReadOnly   = 8
	sqliteCannotOpen = 14
)

// classifySQLite classifies err by its primary result code.
func classifySQLite(err error) Class {
	if isForeign(err) {
		return Other
	}

	switch introspect.CodeOf(err).SQLite {
	case sqliteBusy, sqliteLocked:
		return Retryable
	case sqliteReadOnly, dberror.SQLiteIOError, dberror.SQLiteFull, sqliteCannotOpen:
		return Infrastructure
	case sqliteGeneric: // only the text identifies a missing table or column
		for _, text := range []string{"no such table", "no such column", "has no column named"} {
			if strings.Contains(err.Error(), text) {
				return Missing
			}
		}
	}

	return Other
}
