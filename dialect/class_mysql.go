package dialect

import (
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// For the error numbers in this file, see
// https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html and
// https://mariadb.com/docs/server/reference/error-codes/mariadb-error-code-reference

// engineDeadlock matches the text of error 1180 if it quotes the storage engine's error 149, a deadlock. Group
// Replication reports a conflict with another member in this way, for any statement.
var engineDeadlock = regexp.MustCompile(`\b149 - `)

// classifyMySQL classifies err by the server's error number.
func classifyMySQL(err error) Class {
	if isForeign(err) {
		return Other
	}

	switch dberror.MySQLNumber(err) {
	case 1213, // deadlock
		1020, // row changed since the snapshot
		1615, // prepared statement must be prepared again
		1243: // unknown prepared statement
		return Retryable
	case 3101: // Group Replication rolled back the transaction because of a conflict
		return Retryable

	case 1180: // the storage engine or the cluster failed the transaction
		if engineDeadlock.MatchString(err.Error()) {
			return Retryable
		}
		return Infrastructure

	case 1205, // lock wait timeout
		3572: // NOWAIT found the row locked
		return LockTimeout
	case 1146, // no such table
		1054, // unknown column
		1049, // unknown database
		1932: // no such table in the storage engine (MariaDB)
		return Missing

	case dberror.MySQLTableFull:
		// A full temporary table is the fault of one query. Any other full table means that the server is out of
		// space.
		if dberror.NamesTemporaryTable(err) {
			return Other
		}
		return Infrastructure

	case dberror.MySQLForbiddenByOption:
		// Several server options share this number. Only a read-only server, as after a failover, is an outage.
		if !dberror.ReadOnlyServer(err) {
			return Other
		}
		return Infrastructure

	case 1038: // out of sort memory; the rows of one query are too large for its buffer, so this is no outage
		return Other

	case 4031:
		// MySQL has disconnected an idle client. MariaDB uses this number for a missing trigger.
		if !strings.Contains(err.Error(), "wait_timeout") {
			return Other
		}
		return Infrastructure

	case dberror.MySQLDiskFull, // disk full
		1028, // sort aborted
		1030, // error from the storage engine, such as a full disk
		1037, // out of memory
		1041, // out of resources
		1206, // lock table full
		1047, // unknown command, with which a Galera node reports that it is not ready
		3032, // server in offline mode
		3100, // replication hook failed
		3796, // Group Replication: consistency level not allowed in the member's state
		3797, // Group Replication: wait for consistency BEFORE failed
		3798, // Group Replication: wait for transactions with consistency AFTER failed
		3799, // Group Replication: transaction not allowed to begin
		1040, // too many connections
		1129, // host blocked after many connection errors
		1203, // too many connections of this user
		1226, // user's resource limit reached
		1053, // shutdown in progress
		1077, // normal shutdown
		1079, // shutdown complete
		1152, // connection aborted
		1158, // network read error
		1159, // network read timeout
		1160, // network write error
		1161, // network write timeout
		1184, // connection aborted (newer form of 1152)
		1927, // connection killed (MariaDB)
		2006, // server gone (client error)
		2013, // connection lost during a query (client error)
		1792, // read-only transaction
		1836, // server in read-only mode
		3168, // server unavailable
		3169: // session killed
		return Infrastructure
	}

	return Other
}

// isMySQLConnectionFailure reports whether err wraps the MySQL driver's ErrInvalidConn, which means that the connection
// has failed. The library imports no driver, so it compares the text of each wrapped error.
func isMySQLConnectionFailure(err error) bool {
	return introspect.AnyInChain(err, func(err error) bool { return err.Error() == "invalid connection" })
}
