package routertest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the SQL with which the harness's clock simulates the passing of time. A test cannot change the
// database's clock, so the harness shifts the times in the rows instead; see [clock].

// tables reads and changes the times in the library's tables. All times are microseconds since the
// Unix epoch.
type tables struct{ work *uow.UnitOfWork }

// timeSQL has the SQL expressions that differ between databases.
type timeSQL struct {
	now, dueAt string // the current time and the due_at column, in microseconds

	// These are placeholders for the arguments of the two updates, with any conversion from microseconds.
	dueAtArg, durationArg string // the first argument: the due time in setDue, and the duration in ageFailures
	seqArg, sinceArg      string // the second argument: the row number in setDue, and the time in ageFailures
}

// timeSQLOf has the expressions of each supported dialect, by name. MySQL and SQLite store these times as
// microseconds, so their arguments need no conversion.
var timeSQLOf = map[string]timeSQL{
	dialect.Postgres.Name: {
		now:         "(extract(epoch FROM now()) * 1000000)::bigint",
		dueAt:       "(extract(epoch FROM due_at) * 1000000)::bigint",
		dueAtArg:    "timestamptz 'epoch' + $1::bigint * interval '1 microsecond'",
		durationArg: "$1::bigint * interval '1 microsecond'",
		seqArg:      "$2::bigint",
		sinceArg:    "timestamptz 'epoch' + $2::bigint * interval '1 microsecond'",
	},
	dialect.MySQL.Name: {
		now:         "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))",
		dueAt:       "due_at",
		dueAtArg:    "?",
		durationArg: "?",
		seqArg:      "?",
		sinceArg:    "?",
	},
	dialect.SQLite.Name: {
		now: "CAST(unixepoch('subsec') * 1000000 AS INTEGER)",
		// Other programs may write due_at as text. SQLite sorts all numbers before all text, so due_at >= '' is true
		// exactly for text. Text that is not a time becomes 0, and so is due.
		dueAt:       "CAST(CASE WHEN due_at >= '' THEN coalesce(unixepoch(due_at, 'subsec') * 1000000, 0) ELSE due_at END AS INTEGER)",
		dueAtArg:    "?",
		durationArg: "?",
		seqArg:      "?",
		sinceArg:    "?",
	},
}

// rowID identifies a row of outbox_messages or inbox_stored.
type rowID struct {
	queue string // the consumer column, or outboxQueue
	seq   int64
}

func (id rowID) table() string {
	if id.queue == outboxQueue {
		return "outbox_messages"
	}
	return "inbox_stored"
}

// row is an unfinished message in the outbox or the inbox.
type row struct {
	rowID
	messageID string
	leased    bool
	claims    int64 // the attempt column; it lets the clock notice a row that was claimed and released
	dueAt     int64 // on the database's clock
}

func (r row) String() string {
	if r.queue == outboxQueue {
		return fmt.Sprintf("the outbox message %q", r.messageID)
	}
	return fmt.Sprintf("the message %q of consumer %q", r.messageID, rowformat.Consumer(r.queue))
}

func (t tables) timeSQL() timeSQL { return timeSQLOf[t.work.Dialect().Name] }

// readUnfinished returns the database's time and the unfinished rows, which are those that wait for a claim or are
// leased. It reads both tables in one read-only transaction.
func (t tables) readUnfinished(ctx context.Context) (now int64, all []row, err error) {
	columns := "seq, message_id, state, attempt, " + t.timeSQL().dueAt

	// The outbox has no consumer column. The empty string in its place is outboxQueue.
	outboxQuery := "SELECT '', " + columns + " FROM outbox_messages WHERE state IN ('pending', 'leased')"
	inboxQuery := "SELECT consumer, " + columns + " FROM inbox_stored WHERE state IN ('accepted', 'leased')"

	add := func(rows uow.Rows) error {
		var r row
		var state string
		if err := rows.Scan(&r.queue, &r.seq, &r.messageID, &state, &r.claims, &r.dueAt); err != nil {
			return err
		}

		r.leased = state == "leased"
		all = append(all, r)
		return nil
	}

	err = t.inTransaction(ctx, func(ctx context.Context, conn uow.Conn) error {
		all = nil // the transaction can be retried

		if err := t.query(ctx, conn, outboxQuery, add); err != nil {
			return err
		}
		if err := t.query(ctx, conn, inboxQuery, add); err != nil {
			return err
		}

		return t.query(ctx, conn, "SELECT "+t.timeSQL().now, func(rows uow.Rows) error { return rows.Scan(&now) })
	}, uow.ReadOnly())

	return now, all, err
}

// setDue writes the dueAt of each row to its due_at column, in one transaction.
func (t tables) setDue(ctx context.Context, rows []row) error {
	if len(rows) == 0 {
		return nil
	}

	return t.inTransaction(ctx, func(ctx context.Context, conn uow.Conn) error {
		for _, r := range rows {
			update := "UPDATE " + r.table() + " SET due_at = " + t.timeSQL().dueAtArg + " WHERE seq = " + t.timeSQL().seqArg
			if _, err := conn.Exec(ctx, t.work.Dialect().Rewrite(update), r.dueAt, r.seq); err != nil {
				return err
			}
		}
		return nil
	})
}

// ageFailures simulates the passing of time for failed messages. It subtracts the duration by from the time of
// their first failure, because the inbox uses the age of that failure to decide whether a later failure counts as
// an attempt. It changes only messages that have failed at or after the time since, which spares those of earlier
// tests.
func (t tables) ageFailures(ctx context.Context, since, by int64) error {
	update := "UPDATE inbox_failures SET first_failed_at = first_failed_at - " + t.timeSQL().durationArg +
		" WHERE last_failed_at >= " + t.timeSQL().sinceArg
	return t.inTransaction(ctx, func(ctx context.Context, conn uow.Conn) error {
		_, err := conn.Exec(ctx, t.work.Dialect().Rewrite(update), by, since)
		return err
	})
}

// inTransaction runs fn in a transaction. It can call fn again after a conflict. The timeout makes a test fail instead
// of hang if the test has left a transaction open that blocks these statements.
func (t tables) inTransaction(ctx context.Context, fn func(context.Context, uow.Conn) error, opts ...uow.Option) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	err := t.work.Do(ctx, func(ctx context.Context) error {
		conn, err := t.work.Conn(ctx)
		if err != nil {
			return err
		}
		return fn(ctx, conn)
	}, append(opts, uow.Retry(5))...)
	if err != nil {
		return fmt.Errorf("cannot access the due times; check that the database is open and that the test has no open transaction: %w", err)
	}

	return nil
}

// query calls scan for each row of the result, until scan returns an error.
func (t tables) query(ctx context.Context, conn uow.Conn, query string, scan func(uow.Rows) error) error {
	rows, err := conn.Query(ctx, t.work.Dialect().Rewrite(query))
	if err != nil {
		return err
	}
	return scanAll(rows, scan)
}

// scanAll calls scan for each row, until scan returns an error. It closes rows.
func scanAll(rows uow.Rows, scan func(uow.Rows) error) error {
	for rows.Next() {
		if err := scan(rows); err != nil {
			return errors.Join(err, rows.Err(), rows.Close())
		}
	}

	return errors.Join(rows.Err(), rows.Close())
}
