package dialect

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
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

// Connection reports whether err is a connection failure rather than an error response from the
// server. It applies to all dialects, because packages such as database/sql and net define these
// errors.
func Connection(err error) bool {
	var network net.Error
	if errors.As(err, &network) && (error(network) == context.DeadlineExceeded || introspect.CodeOf(network).SQLite != 0) { //nolint:errorlint // errors.Is would also match a dial timeout
		network = nil // these errors implement net.Error but are not network failures
	}
	return errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		network != nil || mysqlConnection(err)
}

// Aborted reports whether a statement was rejected because an earlier failure had aborted its
// transaction. This usually means that the caller ignored the earlier error. Both PostgreSQL and
// package mysqluow reject such statements.
func Aborted(err error) bool {
	var guard interface{ TransactionAborted() }
	return errors.As(err, &guard) || introspect.CodeOf(err).SQLState == "25P02"
}

// DiskFailure reports whether err means that the database's disk is full or failing. It supports
// all built-in dialects.
//
// It excludes errors about PostgreSQL's shared memory and temporary files, and MySQL's temporary
// tables, because a single large query can exhaust those. It recognizes those errors by the file or
// table name in their text, which does not depend on the server's language.
//
// A SQLite error must also mention "disk", because errors of other services have a Code method too,
// and a code such as HTTP 522 would otherwise match.
func DiskFailure(err error) bool {
	code := introspect.CodeOf(err)
	if code.SQLState != "" {
		return (code.SQLState == "53100" || code.SQLState == "58030") && !strings.Contains(err.Error(), `"/PostgreSQL.`) && !strings.Contains(err.Error(), "pgsql_tmp")
	}
	if code.MySQL != 0 {
		return code.MySQL == 1021 || (code.MySQL == 1114 && !temporaryTable(err))
	}

	const ioError, full = 10, 13
	return (code.SQLite == full || code.SQLite == ioError) && strings.Contains(code.SQLiteError.Error(), "disk")
}

// classifyPostgres classifies err by its SQLSTATE. See
// https://www.postgresql.org/docs/current/errcodes-appendix.html
func classifyPostgres(err error) Class {
	switch code := introspect.CodeOf(err).SQLState; {
	case code == "40001", code == "40P01":
		return Retryable
	case code == "26000", code == "0A000" && strings.Contains(err.Error(), "cached plan must not change result type"):
		return Retryable // prepared before a migration or failover; it will be prepared again
	case code == "55P03":
		return LockTimeout
	case code == "42P01", code == "42703", code == "3F000":
		return Missing
	case code == "08P01":
		return Other // protocol violation, which a wrong number of arguments causes with lib/pq
	case strings.HasPrefix(code, "08"), strings.HasPrefix(code, "53"), strings.HasPrefix(code, "57P0"), code == "25006", code == "58030":
		return Infrastructure
	}

	return Other
}

// classifySQLite classifies err by its primary result code. See https://www.sqlite.org/rescode.html
func classifySQLite(err error) Class {
	const (
		generic, busy, locked, readOnly, ioError, full, cannotOpen = 1, 5, 6, 8, 10, 13, 14
	)
	switch introspect.CodeOf(err).SQLite {
	case busy, locked:
		return Retryable
	case readOnly, ioError, full, cannotOpen:
		return Infrastructure
	case generic:
		for _, text := range []string{"no such table", "no such column", "has no column named"} {
			if strings.Contains(err.Error(), text) {
				return Missing
			}
		}
	}

	return Other
}
