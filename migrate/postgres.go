package migrate

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file supports index builds on PostgreSQL. CREATE INDEX CONCURRENTLY blocks no writes, but waits for open
// transactions and can run for long, so a session's timeouts would end it. A build that ends early leaves an
// invalid index, which writes must maintain although no query uses it.

// timeoutError is the error of a statement that was ended by a timeout that could not be disabled.
type timeoutError struct {
	error
	settings []string // the names of the timeouts that were in effect, such as statement_timeout
}

func (e timeoutError) Unwrap() error { return e.error }

func (e timeoutError) Error() string {
	return fmt.Sprintf("%v; %s cannot be disabled behind a pooler or with an unrecognized driver; connect directly to the server, and add %s=0 to the connection string",
		e.error, strings.Join(e.settings, " and "), strings.Join(e.settings, "=0 and "))
}

// execWithoutTimeouts runs a statement on PostgreSQL with the session's timeouts disabled.
//
// A concurrent index build cannot run in a transaction, so SET LOCAL does not reach it. The timeouts must be changed
// for the session, and restored afterward. Behind a pooler in transaction mode, that change would also apply to the
// pooler's other clients. The timeouts therefore stay in effect unless the connection is known to be direct. If one of
// them then ends the statement, the error is a [timeoutError].
func execWithoutTimeouts(ctx context.Context, db *sql.DB, statement string) (err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	timeouts, err := readTimeouts(ctx, conn)
	if err != nil {
		return err
	}

	if timeouts.isDirectConnection {
		defer func() {
			restoreErr := restoreSession(ctx, conn, timeouts.restoreStatements...)
			if err == nil {
				err = restoreErr
			}
		}()

		for _, name := range timeouts.names {
			if _, err := conn.ExecContext(ctx, "SET "+name+" = 0"); err != nil {
				return err
			}
		}
	}

	_, err = conn.ExecContext(ctx, statement)

	// transaction_timeout ends the session, which lib/pq reports only as a lost connection.
	sessionEnded := slices.Contains(timeouts.names, "transaction_timeout") && dialect.Connection(err)

	// A canceled ctx causes the same SQLSTATE as statement_timeout, and must not be reported as a timeout.
	stillInEffect := len(timeouts.names) > 0 && !timeouts.isDirectConnection
	mayHaveTimedOut := stillInEffect && ctx.Err() == nil
	if mayHaveTimedOut && (isPostgresTimeout(err) || sessionEnded) {
		return timeoutError{error: err, settings: timeouts.names}
	}

	return err
}

// sessionTimeouts describes the timeouts that are in effect on a PostgreSQL connection.
type sessionTimeouts struct {
	names              []string // the settings that are not 0
	restoreStatements  []string // the statements that give these settings their current values again
	isDirectConnection bool     // no pooler is in between; always false if names is empty
}

// readTimeouts returns the timeouts that are set on conn, and whether it is safe to change them. If the session has
// set a value with SET, its restore statement sets that value again. Any other value comes from the configuration or
// the connection string, so its restore statement uses DEFAULT.
func readTimeouts(ctx context.Context, conn *sql.Conn) (timeouts sessionTimeouts, err error) {
	// A pooler makes up the process ID that it tells the driver. The connection is therefore direct if the server
	// reports the same ID. If the driver's ID cannot be read, pid stays 0, and the connection counts as pooled.
	var pid uint32
	_ = conn.Raw(func(c any) error {
		pid, _ = introspect.PostgresPID(c)
		return nil
	})

	found, err := conn.QueryContext(ctx, fmt.Sprintf( //nolint:rowserrcheck // sqlrows.Each checks Err
		`SELECT name, CASE source WHEN 'session' THEN setting ELSE 'DEFAULT' END, pg_backend_pid() = %d FROM pg_catalog.pg_settings
		WHERE name IN ('lock_timeout', 'statement_timeout', 'transaction_timeout') AND setting <> '0' ORDER BY name`, pid))
	if err != nil {
		return timeouts, err
	}

	err = sqlrows.Each(found, func(scan func(...any) error) error {
		var name, value string
		if err := scan(&name, &value, &timeouts.isDirectConnection); err != nil {
			return err
		}

		timeouts.names = append(timeouts.names, name)
		timeouts.restoreStatements = append(timeouts.restoreStatements, "SET "+name+" = "+value)
		return nil
	})
	return timeouts, err
}

func isPostgresTimeout(err error) bool {
	const (
		lockNotAvailable   = "55P03" // lock_timeout
		queryCanceled      = "57014" // statement_timeout
		transactionTimeout = "25P04"
	)

	state := introspect.CodeOf(err).SQLState
	return state == lockNotAvailable || state == queryCanceled || state == transactionTimeout
}

// awaitTransactions waits for the currently open transactions that a concurrent build on table would wait for: those
// that have a snapshot (backend_xmin) or a lock on table, except for vacuums. It is called after a timeout has ended a
// build, so that the retry does not spend its time on the same wait. It polls, so the session's timeouts do not end
// its own wait.
//
// It returns early after an error. The wait only improves the retry's chances, so the error is not reported.
func awaitTransactions(ctx context.Context, db *sql.DB, table string) {
	// The statement has no arguments, because lib/pq cannot send any through a pooler by default.
	query := `SELECT coalesce(string_agg(DISTINCT quote_literal(l.virtualtransaction), ', '), '')
		FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_stat_activity AS a ON a.pid = l.pid
		WHERE a.datname = current_database() AND a.pid <> pg_backend_pid() AND a.pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum)
		  AND (a.backend_xmin IS NOT NULL OR l.relation = to_regclass('` + strings.ReplaceAll(table, "'", "''") + `'))`

	var transactionIDs string // the IDs of the transactions, as a list of SQL literals
	if err := db.QueryRowContext(ctx, query).Scan(&transactionIDs); err != nil {
		return
	}

	for transactionIDs != "" {
		if !timeutil.Sleep(ctx, time.Second) {
			return
		}

		// Ask only about the same transactions, so that new ones do not extend the wait.
		if err := db.QueryRowContext(ctx, query+` AND l.virtualtransaction IN (`+transactionIDs+`)`).Scan(&transactionIDs); err != nil {
			return
		}
	}
}

// dropInvalidIndexes drops the invalid indexes that a failed build has left on table, because they slow down writes. It
// tries for up to [cleanupTimeout], even if ctx is canceled. It reports whether an invalid index is known to remain,
// which happens while a long transaction uses the table.
func dropInvalidIndexes(ctx context.Context, db *sql.DB, d dialect.Dialect, table string) (invalidIndexRemains bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	for {
		steps, err := pendingIndexSteps(ctx, db, d)
		if err != nil {
			return invalidIndexRemains // the result of the previous round, or false in the first
		}

		// pendingIndexSteps lists a DROP for each invalid index, ahead of all CREATE statements. The table therefore
		// has an invalid index exactly if its first step is a DROP.
		first := slices.IndexFunc(steps, func(m indexStep) bool { return m.table == table })
		if first < 0 {
			return false
		}

		step := steps[first]
		invalidIndexRemains = strings.HasPrefix(step.statement, "DROP")

		// tableLocked means that another session holds the lock that an index build takes. The server is then still
		// canceling the failed build, or is running another. Wait for that to end before dropping anything or
		// concluding that nothing remains.
		if !step.tableLocked {
			if !invalidIndexRemains {
				return false
			}

			err := execWithoutTimeouts(ctx, db, step.statement)
			if err != nil && !isPostgresTimeout(err) {
				return true
			}
			invalidIndexRemains = err != nil // after a timeout, the next round tries again
		}

		// Once ctx has expired, the next query fails and ends the loop.
		timeutil.Sleep(ctx, lockPollInterval)
	}
}
