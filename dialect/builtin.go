package dialect

import (
	"embed"
	"io/fs"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

//go:embed postgres sqlite mysql
var files embed.FS

// Postgres is the dialect for PostgreSQL 12 and later. docs/databases.md#drivers-and-pgbouncer lists
// the tested drivers.
var Postgres = Dialect{
	Name:       "postgres",
	SQL:        embeddedDir("postgres"),
	Migrations: embeddedDir("postgres/migrations"),
	Classify:   classifyPostgres,
}

// SQLite is the dialect for SQLite 3.42 and later. docs/databases.md#drivers-and-pgbouncer lists the
// tested drivers.
//
// Open the database with _txlock=immediate, a busy timeout and WAL mode. Without _txlock=immediate,
// a transaction that reads and then writes fails if another transaction wrote in between. The busy
// timeout does not apply to that failure.
var SQLite = Dialect{
	Name:       "sqlite3",
	SQL:        embeddedDir("sqlite"),
	Migrations: embeddedDir("sqlite/migrations"),
	Classify:   classifySQLite,
}

// MySQL is the dialect for MySQL 8.0.21 and later and MariaDB 10.6 and later, with the driver
// github.com/go-sql-driver/mysql. Open the pool with package mysqluow, which configures the
// connections as the library's guarantees require.
//
// For the limits of other pools, and of transactions at Repeatable Read or Serializable, see
// docs/behavior/database-limits.md#pools-opened-without-mysqluow and
// docs/behavior/database-limits.md#repeatable-read-and-serializable.
var MySQL = Dialect{
	Name:         "mysql",
	SQL:          embeddedDir("mysql"),
	Migrations:   embeddedDir("mysql/migrations"),
	Classify:     classifyMySQL,
	traitsHandle: backend.New(traits{Stepwise: true}),
}

// embeddedDir returns the embedded directory dir as a file system, so that every dialect has its files at the root.
func embeddedDir(dir string) fs.FS {
	tree, err := fs.Sub(files, dir)
	if err != nil {
		panic(err) // unreachable: dir is a constant that names an embedded directory
	}
	return tree
}
