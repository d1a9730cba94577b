// Package dberror recognizes particular errors of the supported databases, without importing their drivers.
package dberror

import (
	"errors"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Error numbers of MySQL and MariaDB.
const (
	MySQLDiskFull          = 1021
	mysqlDuplicate         = 1062 // a duplicate key
	MySQLTableFull         = 1114
	MySQLForbiddenByOption = 1290 // such as --read-only, --super-read-only or --secure-file-priv
)

// Primary result codes of SQLite.
const (
	SQLiteIOError = 10
	SQLiteFull    = 13
)

// Aborted reports whether a statement was rejected because an earlier failure had aborted its
// transaction. This usually means that the caller ignored the earlier error. Both PostgreSQL and
// package mysqluow reject such statements.
func Aborted(err error) bool {
	// Package mysqluow marks its error with this method, and PostgreSQL reports in_failed_sql_transaction.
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
		if code.SQLState != "53100" && code.SQLState != "58030" { // disk_full, io_error
			return false
		}

		// PostgreSQL names its shared memory segments "/PostgreSQL.N", and puts its temporary files in pgsql_tmp.
		sharedMemory := strings.Contains(err.Error(), `"/PostgreSQL.`)
		temporaryFile := strings.Contains(err.Error(), "pgsql_tmp")
		return !sharedMemory && !temporaryFile
	}

	if code.MySQL != 0 {
		return code.MySQL == MySQLDiskFull || (code.MySQL == MySQLTableFull && !NamesTemporaryTable(err))
	}

	hasDiskCode := code.SQLite == SQLiteFull || code.SQLite == SQLiteIOError
	return hasDiskCode && strings.Contains(code.SQLiteError.Error(), "disk")
}

// ReadOnlyServer reports whether MySQL or MariaDB rejected a write because the server or the
// transaction is read-only, as on a replica.
func ReadOnlyServer(err error) bool {
	switch MySQLNumber(err) {
	case MySQLForbiddenByOption:
		return strings.Contains(err.Error(), "read-only") || strings.Contains(err.Error(), "read_only")
	case 1792, 1836: // read-only transaction, or InnoDB in read-only mode
		return true
	}
	return false
}

// NamesTemporaryTable reports whether a "table is full" error refers to an internal temporary table,
// which a single large query can fill. It matches the table name, which does not depend on the
// server's language.
func NamesTemporaryTable(err error) bool {
	return strings.Contains(err.Error(), "#sql") || strings.Contains(err.Error(), "(temporary)")
}

// Duplicate reports whether err is a duplicate-key error from MySQL or MariaDB. It returns false
// for other databases, where the library's statements skip conflicting rows instead of failing.
func Duplicate(err error) bool { return MySQLNumber(err) == mysqlDuplicate }

// MySQLNumber returns the MySQL or MariaDB error number in err, or 0 if there is none.
func MySQLNumber(err error) (number uint64) {
	// CodeOf reads the number from the driver's error type by reflection. If a new version of the driver changes that
	// type, the number is 0. The router detects that at startup and logs it, so Code.Unreadable is ignored here.
	return introspect.CodeOf(err).MySQL
}
