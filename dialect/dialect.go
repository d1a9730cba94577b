// Package dialect provides the database-specific parts of the stores: SQL statements, migrations
// and error classification.
//
// Pass [Postgres], [SQLite] or [MySQL] to uow.New and migrate.Up. Use [Dialect.WithNames] to change
// the table names or the schema.
//
// A [Dialect] is plain data: a directory of named SQL statements, a directory of numbered
// migrations, and a function that classifies errors. To support another database, copy the
// directory of a similar one, translate the SQL, and define a custom Dialect for it.
//
// The package imports no database driver. It recognizes driver errors by their methods, fields and
// text.
package dialect

import (
	"errors"
	"fmt"
	"io/fs"
)

// Dialect holds the SQL and the error classification for one kind of database. It is safe to copy
// and modify; [Dialect.WithNames] returns a modified copy. The zero value fails [Dialect.Validate].
type Dialect struct {
	// Name is the dialect's name in the migration tool goose, such as "postgres", "sqlite3" or
	// "mysql".
	Name string
	// SQL holds the statement files. Each statement follows a line "-- name: NAME" and uses the
	// default table names; see [Names].
	//
	// These files are required:
	//
	//   - inbox.sql: the inbox row of a single message
	//   - batch.sql: the inbox rows of several messages in one transaction
	//   - leased.sql: the inbox row of a message that is handled outside a transaction
	//   - stored.sql: the queue of accepted messages
	//   - fence.sql: marking a claimed accepted message as processed or dead
	//   - dead.sql: failure counts and dead messages
	//   - outbox.sql: the outbox
	//
	// These files are optional:
	//
	//   - retry.sql: the retry queue
	//   - lifecycle.sql: state changes that keep the row of a failed message; requires retry.sql
	//   - consumer.sql: renamed consumers, and the mark of a consumer that splits messages
	//   - find.sql: looking up the state of a message, also to keep the later parts of a split message
	//   - state.sql: recognizing blocked messages, and listing inbox messages in any state
	//   - failures.sql: grouping similar failures
	//   - edit.sql: editing dead messages before a replay or requeue
	//   - bulk.sql: replaying or giving up a page of inbox messages with a few statements
	//   - hasten.sql: making scheduled or retrying outbox messages due immediately
	//   - poll.sql: the poll that inbox subscriptions share
	//   - throttle.sql: the claims of package router/throttle
	//   - backlog.sql: counting the stored messages of all consumers in one statement
	//   - console.sql: the queries of package console
	//   - console_marks.sql: the console's lookup of canceled and erased messages
	//   - search.sql: searching payloads and metadata in the console and the command line tool
	//   - throttle_operator.sql: showing throttled consumers, and erasing a tenant's rates
	//   - pause.sql: pausing consumers and outbox topics
	//   - inbox_cancel.sql, outbox_cancel.sql: canceling, rescheduling and republishing messages
	//   - inbox_erase.sql, outbox_erase.sql: erasing message data
	//   - inbox_forget.sql: deleting the inbox rows of one consumer; requires purge.sql
	//   - recurring.sql: the progress of recurring messages
	//   - recurring_definitions.sql: detecting changes to recurring messages
	//   - activity.sql: message counts per minute
	//   - heartbeat.sql: the heartbeats of routers
	//   - expiries.sql: the backoff and the limit for stored messages whose lease has expired
	//   - outbox_unclassified.sql: the separate count of unclassified publish errors
	//   - outbox_errors.sql: publish errors that do not count as rejections
	//   - reports.sql: the forwarders and timeouts that accompany heartbeats
	//   - summary.sql: checks of the summary's alerts about the outbox
	//   - attempts.sql: the errors of a message's last attempts
	//   - purge.sql: purging from a cursor, and measuring the purge's lag
	//   - planner.sql: planner settings, and the check for the indexes of migration 5
	//   - database.sql: warnings about server settings, and indexes that are built after migration
	//   - parts.sql: SQL fragments that several statements share; see [Dialect.Queries]
	SQL fs.FS
	// Migrations holds the numbered migrations in goose's format.
	Migrations fs.FS
	// Classify returns the class of an error from the database driver.
	Classify func(error) Class

	names    Names
	stepwise bool // see Stepwise
}

// SchemaVersion is the minimum schema version that this release of the library requires.
//
// The schema version is stored in the database and is not the number of the latest migration.
// Raising it stops the oldest releases from starting, because they accept only version 1. A
// migration therefore raises it only if the change would break earlier releases anyway.
const SchemaVersion = 1

// WithNames returns a copy of the dialect that uses the given table names. Empty fields use their
// defaults. [Dialect.Validate] reports invalid names.
func (d Dialect) WithNames(n Names) Dialect {
	d.names = n
	return d
}

// Names returns the names of the tables, with defaults filled in.
func (d Dialect) Names() Names { return d.names.withDefaults() }

// Validate returns an error if Name, SQL, Migrations or Classify is not set, or if a table or
// schema name is invalid. It does not check the SQL files; see [Dialect.Load].
func (d Dialect) Validate() error {
	if d.Name == "" || d.SQL == nil || d.Migrations == nil || d.Classify == nil {
		return errors.New("dialect: unknown dialect (Name, SQL, Migrations or Classify is not set); use dialect.Postgres, dialect.SQLite or dialect.MySQL, or set all four fields in a custom dialect")
	}
	err := d.Names().validate()
	if d.Name == SQLite.Name && d.names.Schema != "" {
		err = errors.Join(err, fmt.Errorf("dialect: Names.Schema is %q, but SQLite has no schemas; leave it empty", clip(d.names.Schema)))
	}
	return err
}
