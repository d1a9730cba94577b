package dialect

import (
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
)

// Server error numbers. For all numbers in this file, see
// https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html and
// https://mariadb.com/docs/server/reference/error-codes/mariadb-error-code-reference
const (
	mysqlDiskFull          = 1021
	mysqlDuplicate         = 1062 // a duplicate key
	mysqlTableFull         = 1114
	mysqlForbiddenByOption = 1290 // such as --read-only, --super-read-only or --secure-file-priv
)

// engineDeadlock matches the text of error 1180 if it quotes the storage engine's error 149, a deadlock. Group
// Replication reports a conflict with another member in this way, for any statement.
var engineDeadlock = regexp.MustCompile(`\b149 - `)

// classifyMySQL classifies err by the server's error number.
func classifyMySQL(err error) Class {
	switch MySQLNumber(err) {
	case 1213, 1020, 1615, 1243: // deadlock, row changed since the snapshot, or stale prepared statement
		return Retryable
	case 3101: // Group Replication rolled back the transaction because of a conflict
		return Retryable

	case 1180: // the storage engine or the cluster failed the transaction
		if engineDeadlock.MatchString(err.Error()) {
			return Retryable
		}
		return Infrastructure

	case 1205, 3572: // a lock wait has timed out, or NOWAIT found the row locked
		return LockTimeout
	case 1146, 1054, 1049, 1932: // missing table, column, database or table file
		return Missing

	case mysqlTableFull:
		// A full temporary table is the fault of one query. Any other full table means that the server is out of
		// space.
		if namesTemporaryTable(err) {
			return Other
		}
		return Infrastructure

	case mysqlForbiddenByOption:
		// Several server options share this number. Only a read-only server, as after a failover, is an outage.
		if !ReadOnlyServer(err) {
			return Other
		}
		return Infrastructure

	case mysqlDiskFull, 1028, 1030, 1037, 1038, 1041, 1206, // out of disk space or memory
		1047,                               // Galera node not ready
		3032, 3100, 3796, 3797, 3798, 3799, // Group Replication member offline or leaving its group
		1040, 1129, 1203, 1226, // too many connections
		// The server is shutting down or has closed the connection.
		1053, 1077, 1079, 1152, 1158, 1159, 1160, 1161, 1184, 1927, 2006, 2013, 4031,
		1792, 1836, 3168, 3169: // read-only server or failover
		return Infrastructure
	}

	return Other
}

// ReadOnlyServer reports whether MySQL or MariaDB rejected a write because the server or the
// transaction is read-only, as on a replica.
func ReadOnlyServer(err error) bool {
	switch MySQLNumber(err) {
	case mysqlForbiddenByOption:
		return strings.Contains(err.Error(), "read-only") || strings.Contains(err.Error(), "read_only")
	case 1792, 1836: // read-only transaction, or InnoDB in read-only mode
		return true
	}
	return false
}

// namesTemporaryTable reports whether a "table is full" error refers to an internal temporary table,
// which a single large query can fill. It matches the table name, which does not depend on the
// server's language.
func namesTemporaryTable(err error) bool {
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

// isMySQLConnectionFailure reports whether err wraps the MySQL driver's ErrInvalidConn, which means that the connection
// has failed. The library imports no driver, so it compares the text of each wrapped error.
func isMySQLConnectionFailure(err error) bool {
	return introspect.AnyInChain(err, func(err error) bool { return err.Error() == "invalid connection" })
}
