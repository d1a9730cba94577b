// Package dialect says what one database means to the stores: its native SQL, its migrations
// and the classes of its errors.
//
// A dialect is a value, not an implementation: a directory of named SQL statements, a directory
// of numbered migrations and one function that classifies errors. [Postgres], [SQLite] and [MySQL] are
// built in; tables under other names are a matter of [Dialect.WithNames]. The package imports no driver; it
// recognises a driver's errors by their methods.
//
// For a database of another kind copy the directory of a similar one, translate it, and describe it by a [Dialect] of your own.
package dialect

import (
	"errors"
	"fmt"
	"io/fs"
)

// Dialect describes one database. The zero value is no dialect and fails [Dialect.Validate].
// Copy and adapt it freely; the With methods return changed copies.
type Dialect struct {
	// Name is the dialect's name as goose spells it: "postgres", "sqlite3", "mysql".
	Name string
	// SQL holds files of statements in the database's own language, each below a line "-- name: NAME".
	// They name the default tables; see [Names]. A dialect needs
	//
	//   - inbox.sql, batch.sql and leased.sql: the inbox row of a message, of several messages, and of one
	//     that is handled outside of a transaction
	//   - stored.sql and fence.sql: accepted messages, and how a handler's transaction takes one
	//   - dead.sql: failures and dead messages
	//   - outbox.sql: the outbox
	//
	// and may lack
	//
	//   - retry.sql: failed messages that wait for their next try
	//   - lifecycle.sql: state changes that keep the row of a failed message; it requires retry.sql
	//   - consumer.sql: consumers that have been given another name
	//   - find.sql: what became of a message
	//   - failures.sql: groups of failures that are alike
	//   - edit.sql: dead messages that are changed before they go again
	//   - hasten.sql: messages of the outbox that need not wait any longer
	//   - console.sql: what package console shows
	//   - database.sql: settings of the server to be warned of, and indexes that are built later
	//   - parts.sql: text that several statements share, see [Dialect.Queries]
	SQL fs.FS
	// Migrations holds the numbered migrations in goose's format.
	Migrations fs.FS
	// Classify gives the class of an error that the database's driver returned.
	Classify func(error) Class

	names    Names
	stepwise bool // see Stepwise
}

// SchemaVersion is the version that the tables need at least for this release of the library. A
// migration raises it only where releases before it cannot work on its tables: the first release
// starts on no other version than 1.
const SchemaVersion = 1

// WithNames returns the dialect with its tables under other names. Zero fields keep their
// default. A name that is not allowed is reported by [Dialect.Validate].
func (d Dialect) WithNames(n Names) Dialect {
	d.names = n
	return d
}

// Names returns the names of the tables, with defaults filled in.
func (d Dialect) Names() Names { return d.names.withDefaults() }

// Validate reports every fault of the dialect at once.
func (d Dialect) Validate() error {
	if d.Name == "" || d.SQL == nil || d.Migrations == nil || d.Classify == nil {
		return errors.New("dialect: unknown dialect (zero value); use dialect.Postgres, dialect.SQLite or dialect.MySQL")
	}
	err := d.Names().validate()
	if d.Name == SQLite.Name && d.names.Schema != "" {
		err = errors.Join(err, fmt.Errorf("dialect: Names.Schema is %q, but SQLite has no schemas; leave it empty", clip(d.names.Schema)))
	}
	return err
}
