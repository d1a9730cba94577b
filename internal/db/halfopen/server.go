package halfopen

import (
	"slices"
	"strings"
	"time"
)

// This file lists the sessions of a server, which shows whether it is still working on a call.

// Query runs a statement that has no arguments, and returns the last column of its rows.
type Query func(statement string) ([]string, error)

// Server describes a kind of database server.
type Server struct {
	// List returns the sessions of the current user in which a statement may be running. It returns nil if
	// the list could be incomplete.
	List func(Query) Sessions

	// listsTransactions is set if List includes transactions that are between statements. Only then can a [Monitor] tell
	// a stuck pool from one that long transactions occupy.
	listsTransactions bool
}

// The supported servers. MySQL includes MariaDB.
var (
	Postgres = Server{List: listPostgres, listsTransactions: true}
	MySQL    = Server{List: listMySQL}
)

// Sessions maps identifiers to sessions.
type Sessions map[string]Session

// Session is a connection on the server's side.
type Session struct {
	Age     time.Duration // of its transaction on PostgreSQL, and of its statement on MySQL
	Running bool          // false between two statements, and if the session is hidden
	Locked  bool          // waiting for a lock; only on PostgreSQL
}

// These queries read only the server's list of sessions, and need no privileges. Each row holds an age,
// an identifier and a state.
const (
	// A session whose state has changed within the last second counts as active, even if it is between two statements.
	// [SocketConn] can mistake a series of statements for one long wait, which must not look like an unanswered call.
	//
	// The identifier includes the start of the transaction, so a session's next transaction counts as another session.
	// A standby returns no rows, not even "self", so parseSessions does not trust its list.
	postgresSessions = `SELECT greatest(0, extract(epoch FROM now() - xact_start))::numeric(20, 3) || 's '
	|| CASE WHEN pid = pg_backend_pid() THEN 'self' ELSE pid || '/' || extract(epoch FROM xact_start) END || ' '
	|| CASE WHEN wait_event_type = 'Lock' THEN 'locked' WHEN state_change > now() - interval '1 second' THEN 'active' ELSE state END
FROM pg_stat_activity
WHERE usename = session_user AND datname = current_database() AND xact_start IS NOT NULL AND NOT pg_is_in_recovery()`

	mysqlSessions = `SELECT CONCAT(TIME, 's ', IF(ID = CONNECTION_ID(), 'self', ID), ' active') FROM information_schema.PROCESSLIST
WHERE COMMAND <> 'Sleep' AND USER = SUBSTRING_INDEX(USER(), '@', 1)`
)

// PostgresProcesses returns the session's process ID and a list of all process IDs, which every role can read.
// Package uow closes the connections whose IDs the list lacks. The list is NULL on a standby, because the pool may be
// connected to several standbys, each of which lists only its own processes.
const PostgresProcesses = `SELECT pg_backend_pid(), string_agg(pid::text, ' ') FROM pg_stat_activity WHERE NOT pg_is_in_recovery()`

// listPostgres is [Server.List] for PostgreSQL. It uses a transaction, so that its change of role ends with the query
// and cannot reach another client of a pooler.
func listPostgres(query Query) Sessions {
	defer func() { _, _ = query("ROLLBACK") }()
	// A role that the connection string sets may be unable to see the sessions of the login role.
	for _, statement := range []string{"BEGIN", "SET LOCAL ROLE NONE"} {
		if _, err := query(statement); err != nil {
			return nil
		}
	}
	return parseSessions(query(postgresSessions))
}

// listMySQL is [Server.List] for MySQL and MariaDB.
func listMySQL(query Query) Sessions {
	// With several primaries, as in Galera or Group Replication, the statement may be running on another node, so the
	// list could be incomplete. The errors are ignored, because a server without those features rejects the variables.
	for _, multiPrimary := range []string{"@@global.wsrep_on", "NOT @@global.group_replication_single_primary_mode"} {
		if rows, _ := query("SELECT 'yes' FROM DUAL WHERE " + multiPrimary); len(rows) > 0 {
			return nil
		}
	}

	// MySQL's list identifies only connections. A session that runs many short statements can therefore appear in every
	// check, like one that runs a single slow statement. To exclude it, take up to 20 samples, and keep only the
	// sessions that are busy in all of them. With the default Interval, the samples are 10 ms apart and end after 1 s.
	const samples = 20
	busy := sampleMySQL(query)
	began := time.Now()
	for i := 1; i < samples; i++ {
		if len(busy) == 0 || time.Since(began) >= Interval/5 {
			break
		}

		time.Sleep(Interval / 500)
		next := sampleMySQL(query)
		if next == nil {
			return nil
		}
		busy.intersectWith(next)
	}

	return busy
}

// sampleMySQL lists the sessions that are running a statement now, or returns nil if it cannot. It adds a placeholder
// named "hidden" if the server may be running a statement that the list omits.
func sampleMySQL(query Query) Sessions {
	sessions := parseSessions(query(mysqlSessions))

	// MySQL hides a session while it runs another user's trigger or procedure. Any running thread besides this query's
	// could be such a session. If the query fails, running is empty, and a hidden session is assumed too.
	running, _ := query("SHOW GLOBAL STATUS LIKE 'Threads_running'")
	othersMayRun := !slices.Equal(running, []string{"1"})
	if sessions != nil && othersMayRun {
		sessions["hidden"] = Session{}
	}
	return sessions
}

// parseSessions parses the result of a sessions query, without the querying session itself. It returns nil
// if the list cannot be trusted.
func parseSessions(rows []string, err error) Sessions {
	if err != nil {
		return nil
	}

	sessions := Sessions{}
	for _, row := range rows {
		fields := strings.Fields(row)
		if len(fields) < 3 {
			return nil
		}

		age, err := time.ParseDuration(fields[0])
		if err != nil {
			return nil
		}

		id := fields[1]
		state := fields[2]

		// The state "idle in transaction" has several words, of which state is the first.
		sessions[id] = Session{Age: age, Running: state != "idle", Locked: state == "locked"}
	}

	// The querying session is certainly running. If the list lacks it, the list may lack others too.
	if _, listed := sessions["self"]; !listed { // for example, with track_activities off
		return nil
	}

	delete(sessions, "self")
	return sessions
}

// intersectWith removes the sessions that are not in newer, and updates the others.
func (s Sessions) intersectWith(newer Sessions) {
	for id := range s {
		if session, found := newer[id]; found {
			s[id] = session
		} else {
			delete(s, id)
		}
	}
}
