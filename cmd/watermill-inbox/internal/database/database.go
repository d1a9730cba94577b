// Package database parses connection strings, opens the database with its stores, and diagnoses
// connection errors.
package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"

	_ "github.com/lib/pq"  // Postgres
	_ "modernc.org/sqlite" // SQLite, without cgo

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/secrets"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// database is an open database with the stores on it.
type DB struct {
	*sql.DB
	file       string // of SQLite
	Dialect    dialect.Dialect
	UnitOfWork *uow.UnitOfWork
	Inbox      *inboxstore.Store
	Outbox     *outboxstore.Store
}

// connections are enough for a tool: the forwarder claims, writes back and renews at the same time.
const maxConnections = 4

// purgeChunk is how many rows of a kind are deleted in one transaction.
const PurgeChunk = 1000

// address is where a database is, and by which driver it is reached.
type Address struct {
	driver, DSN string
	file        string // of SQLite, as it was given
	Dialect     dialect.Dialect
}

// secondURL matches a list of URLs. The second one would be sent as part of the database name. Servers
// truncate that name in their errors, after which its password cannot be recognized and redacted.
var secondURL = regexp.MustCompile(`(?i)[,;\s](postgres|postgresql|mysql|mariadb)://`)

// address reads the connection string. Its faults say nothing of what it holds.
func ParseAddress(app *cli.App) (Address, error) {
	scheme, _, isURL := strings.Cut(app.DSN, "://")
	_, isMySQLDSN := secrets.MySQLPassword(app.DSN)
	switch scheme = strings.ToLower(scheme); {
	case app.DSN == "":
		return Address{}, cli.Usagef("no database is named; set --dsn or %s to postgres://…, mysql://… or to the path of a SQLite file", cli.EnvName("dsn"))
	case isURL && secondURL.MatchString(app.DSN):
		return Address{}, cli.Usagef("%s is a list of URLs; use one URL", app.Source("dsn"))
	case isURL && (scheme == "postgres" || scheme == "postgresql"):
		dsn, err := url.Parse(app.DSN)
		if err != nil {
			return Address{}, cli.Usagef("%s is no valid URL; write special characters of the password as %%XX", app.Source("dsn"))
		}
		parameters := dsn.Query()
		if !parameters.Has("connect_timeout") {
			parameters.Set("connect_timeout", "10") // seconds; the driver would wait as long as the network does
		}
		dsn.RawQuery = parameters.Encode()
		return Address{driver: "postgres", DSN: dsn.String(), Dialect: dialect.Postgres}, nil
	case isURL && (scheme == "mysql" || scheme == "mariadb"):
		return parseMySQLURL(app)
	case isMySQLDSN:
		return parseMySQLDSN(app)
	case isURL && scheme != "file":
		return Address{}, cli.Usagef("%s begins with a scheme that is not supported; use postgres://…, mysql://… or the path of a SQLite file", app.Source("dsn"))
	}
	return parseSQLiteDSN(app)
}

// sqliteAddress takes a path, and what services open a database by: file:app.db?_txlock=immediate, also without file:. It adds what
// the library needs. The file's journal mode it leaves alone: that is the application's to choose.
func parseSQLiteDSN(app *cli.App) (Address, error) {
	path, parameters, _ := strings.Cut(app.DSN, "?")
	file := path
	if !strings.HasPrefix(path, "file:") {
		if strings.Contains(path, "=") {
			return Address{}, cli.Usagef("%s is in the form of key=value; use the form of a URL, postgres://…", app.Source("dsn"))
		}
		if !strings.Contains(parameters, "=") {
			file, parameters = app.DSN, "" // the question mark is one of the file's name
		}
		path = "file:" + (&url.URL{Path: file}).EscapedPath()
	}
	path, _, _ = strings.Cut(path, "#") // SQLite ignores the rest
	for name, parameter := range map[string]string{"_txlock=": "_txlock=immediate", "busy_timeout": "_pragma=busy_timeout(5000)"} {
		if !strings.Contains(parameters, name) {
			parameters += "&" + parameter
		}
	}
	return Address{driver: "sqlite", DSN: path + "?" + strings.TrimPrefix(parameters, "&"), file: file, Dialect: dialect.SQLite}, nil
}

// fileMode finds the mode of a SQLite address, of which the last one counts.
var fileMode = regexp.MustCompile(`[?&]mode=([^&#]*)`)

// existing keeps SQLite from making the file: an empty one in the place of a name that was mistyped would look like a database
// without messages. A mode that writes nothing, or in memory only, stays.
func (a Address) withoutCreate() Address {
	modes := fileMode.FindAllStringSubmatch(a.DSN, -1)
	if writesNoFile := len(modes) > 0 && (modes[len(modes)-1][1] == "ro" || modes[len(modes)-1][1] == "memory"); a.file != "" && !writesNoFile {
		a.DSN += "&mode=rw" // the last one counts
	}
	return a
}

// open opens the database, and makes the stores on it. Only create lets it make a SQLite file.
func Open(app *cli.App, create bool) (*DB, error) {
	a, err := ParseAddress(app)
	if err != nil {
		return nil, err
	}
	d := a.Dialect.WithNames(app.Names)
	if err := d.Validate(); err != nil {
		return nil, cli.Usagef("%w", err)
	}
	if !create {
		a = a.withoutCreate()
	} else if _, err := os.Stat(a.file); err != nil && serverAddress.MatchString(a.file) {
		return nil, cli.Usagef("%s is the address of a server, not the name of a SQLite file; write it as postgres://host:port/database", app.Source("dsn"))
	}
	db, err := a.connect()
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(maxConnections)
	db.SetMaxIdleConns(maxConnections)
	// Unprepared: the database may be behind a pooler that gives each transaction another connection.
	work := uow.New(uow.SQL(db, uow.Unprepared()), d)
	outbox := outboxstore.New(work, outboxstore.MaxPayload(256<<20)) // an edited message may be as large as services make them, which nobody knows here
	return &DB{DB: db, file: a.file, Dialect: d, UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox}, nil
}

// with runs fn on the open database.
func With(ctx context.Context, app *cli.App, fn func(context.Context, *DB) error) error {
	db, err := Open(app, false)
	if err != nil {
		return err
	}
	return db.Run(ctx, fn)
}

// use runs fn and closes the database. What the database itself has refused is explained by check.
func (db *DB) Run(ctx context.Context, fn func(context.Context, *DB) error) error {
	defer func() { _ = db.Close() }()
	if db.file != "" {
		if err := db.PingContext(ctx); isCannotOpen(err) {
			cause, remedy := db.Diagnose(err)
			return fmt.Errorf("%s; %s", cause, remedy)
		}
	}
	err := fn(ctx, db)
	if err != nil && ctx.Err() != nil && !errors.Is(err, cli.ErrUsage) {
		return fmt.Errorf("interrupted: %w", err)
	}
	if SQLState(err) != "" || dialect.Connection(err) || db.Dialect.Classify(err) != dialect.Other {
		return fmt.Errorf("%w; to find out why, run: watermill-inbox check", err)
	}
	return err
}

// version is that of the tables; nil when they are not there.
func (db *DB) SchemaVersion(ctx context.Context) (v *int, err error) {
	queries, err := db.Dialect.Queries("inbox.sql")
	if err != nil {
		return nil, err
	}
	err = db.QueryRowContext(ctx, queries["version"]).Scan(&v)
	if db.Dialect.Classify(err) == dialect.Missing {
		return nil, nil
	}
	return v, err
}
