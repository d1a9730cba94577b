package migrate

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/sqlrows"
)

// cleanupTimeout limits each cleanup step that must run even if the caller's context is canceled.
const cleanupTimeout = 3 * time.Second

// timeoutError is the error of a statement that was ended by a timeout that could not be disabled.
type timeoutError struct {
	error
	settings []string
}

func (e timeoutError) Unwrap() error { return e.error }

func (e timeoutError) Error() string {
	return fmt.Sprintf("%v; %s cannot be disabled behind a pooler or with an unrecognized driver; connect directly to the server, and add %s=0 to the connection string",
		e.error, strings.Join(e.settings, " and "), strings.Join(e.settings, "=0 and "))
}

// execWithoutTimeouts runs a statement on PostgreSQL with the session's timeouts disabled.
//
// A concurrent index build cannot run in a transaction, so SET LOCAL does not reach it. A pooler in
// transaction mode would pass a session setting on to its other clients. The timeouts therefore stay
// in effect unless the connection is known to be direct, and their error is a [timeoutError].
func execWithoutTimeouts(ctx context.Context, db *sql.DB, statement string) (err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	var pid uint32 // poolers make up this ID
	_ = conn.Raw(func(c any) error { pid, _ = introspect.PostgresPID(c); return nil })

	var names, disable, undo []string
	var direct bool

	found, err := conn.QueryContext(ctx, fmt.Sprintf( //nolint:rowserrcheck // sqlrows.Each checks Err
		`SELECT name, CASE source WHEN 'session' THEN setting ELSE 'DEFAULT' END, pg_backend_pid() = %d FROM pg_catalog.pg_settings
		WHERE name IN ('lock_timeout', 'statement_timeout', 'transaction_timeout') AND setting <> '0' ORDER BY name`, pid))
	if err == nil {
		err = sqlrows.Each(found, func(scan func(...any) error) error {
			var name, value string
			err := scan(&name, &value, &direct)
			names, disable, undo = append(names, name), append(disable, "SET "+name+" = 0"), append(undo, "SET "+name+" = "+value)
			return err
		})
	}
	if err != nil {
		return err
	}

	if direct {
		defer func() { err = cmp.Or(err, restore(ctx, conn, undo...)) }()
		for _, set := range disable {
			if _, err := conn.ExecContext(ctx, set); err != nil {
				return err
			}
		}
	}

	_, err = conn.ExecContext(ctx, statement)

	// transaction_timeout ends the session, which lib/pq reports only as a lost connection.
	ended := slices.Contains(names, "transaction_timeout") && dialect.Connection(err)
	if len(names) > 0 && !direct && ctx.Err() == nil && (timedOut(err) || ended) {
		return timeoutError{err, names}
	}

	return err
}

// timedOut reports whether err has the SQLSTATE of lock_timeout, statement_timeout or transaction_timeout.
func timedOut(err error) bool {
	state := introspect.CodeOf(err).SQLState
	return state == "55P03" || state == "57014" || state == "25P04"
}

// restore runs the statements that undo changes to a session, even if ctx is canceled. If a statement
// fails, it closes the connection, so that the pool does not reuse it.
func restore(ctx context.Context, conn *sql.Conn, statements ...string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	for _, statement := range statements {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			_ = conn.Raw(func(any) error { return driver.ErrBadConn })
			return err
		}
	}

	return nil
}

// awaitTransactions waits for the currently open transactions that a concurrent build on table would
// wait for. It polls, so the session's timeouts do not end the wait. It returns early after an error.
func awaitTransactions(ctx context.Context, db *sql.DB, table string) {
	// The statement has no arguments, because lib/pq cannot send any through a pooler by default.
	query := `SELECT coalesce(string_agg(DISTINCT quote_literal(l.virtualtransaction), ', '), '')
		FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_stat_activity AS a ON a.pid = l.pid
		WHERE a.datname = current_database() AND a.pid <> pg_backend_pid() AND a.pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum)
		  AND (a.backend_xmin IS NOT NULL OR l.relation = to_regclass('` + strings.ReplaceAll(table, "'", "''") + `'))`

	var open string
	err := db.QueryRowContext(ctx, query).Scan(&open)
	for err == nil && open != "" && timeutil.Sleep(ctx, time.Second) {
		err = db.QueryRowContext(ctx, query+` AND l.virtualtransaction IN (`+open+`)`).Scan(&open)
	}
}

// dropInvalid drops the invalid indexes that a failed build has left on table, even if ctx is canceled.
// Such an index slows down writes. It reports whether one is known to remain, which happens while a long
// transaction uses the table.
func dropInvalid(ctx context.Context, db *sql.DB, d dialect.Dialect, table string) (remains bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	for {
		missing, err := missingIndexes(ctx, db, d)
		if err != nil {
			return remains
		}

		first := slices.IndexFunc(missing, func(m index) bool { return m.table == table }) // drops come first
		if first < 0 {
			return false
		}

		remains = strings.HasPrefix(missing[first].statement, "DROP")
		switch {
		case missing[first].held: // the server is still canceling this build, or is running another
		case !remains:
			return false
		default:
			if err := execWithoutTimeouts(ctx, db, missing[first].statement); err == nil {
				remains = false
			} else if !timedOut(err) {
				return true
			}
		}

		timeutil.Sleep(ctx, lockPause)
	}
}
