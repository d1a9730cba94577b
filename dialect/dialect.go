package dialect

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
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
	// It must have all statements of one built-in dialect; see [Dialect.Load].
	SQL fs.FS
	// Migrations holds the numbered migrations in goose's format.
	Migrations fs.FS
	// Classify returns the class of an error from the database driver.
	Classify func(error) Class

	names Names // as passed to WithNames, without defaults
	traitsHandle
}

// traitsHandle lets the library's other packages read a dialect's traits with [backend.Of].
type traitsHandle = backend.Handle[traits]

// traits are the properties that only a built-in dialect and its copies have. A Dialect built from scratch has none,
// regardless of its Name.
type traits struct {
	// Stepwise is true for MySQL. A named statement may then consist of several SQL statements, called steps, which are
	// separated by a semicolon at the end of a line and are sent one at a time; see package sqlstep.
	Stepwise bool
}

// SchemaVersion is the schema version that this release of the library requires. It refuses any other.
//
// The schema version is stored in the database and is not the number of the latest migration. Only an incompatible
// migration raises it, so two releases with the same version can share the tables during a rolling deployment.
const SchemaVersion = 2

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

	// The error for a schema on SQLite is added to that for invalid names, so that the user sees both.
	if d.Name == SQLite.Name && d.names.Schema != "" {
		err = errors.Join(err, fmt.Errorf("dialect: Names.Schema is %q, but SQLite has no schemas; leave it empty", truncateForError(d.names.Schema)))
	}
	return err
}
