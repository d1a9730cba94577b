// Package database parses connection strings, opens the database with its stores, and diagnoses
// connection errors.
package database

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"

	_ "modernc.org/sqlite" // SQLite, without cgo

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/input"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/secrets"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DB is an open connection pool with its stores.
type DB struct {
	*sql.DB
	file       string // SQLite only
	Dialect    dialect.Dialect
	UnitOfWork *uow.UnitOfWork
	Inbox      *inboxstore.Store
	Outbox     *outboxstore.Store
}

// maxConnections is the pool size. It lets the forwarder claim messages, record results and renew
// leases concurrently.
const maxConnections = 4

// PurgeChunk is the number of rows of each kind that a purge deletes per transaction.
const PurgeChunk = 1000

// Address is a parsed connection string.
type Address struct {
	driver, DSN string
	connector   driver.Connector // PostgreSQL only; replaces driver and DSN
	file        string           // SQLite only; the path as given
	Dialect     dialect.Dialect
}

// secondURL detects a list of several URLs, which must be rejected. The driver would send the
// second URL as part of the database name. A server error could then quote part of that URL's
// password, which redaction would not recognize.
var secondURL = regexp.MustCompile(`(?i)[,;\s](postgres|postgresql|mysql|mariadb)://`)

// ParseAddress parses app.DSN. Errors omit the connection string, which may contain a password.
func ParseAddress(app *cli.App) (Address, error) {
	scheme, _, isURL := strings.Cut(app.DSN, "://")
	_, isMySQLDSN := secrets.MySQLPassword(app.DSN)
	scheme = strings.ToLower(scheme)
	switch {
	case app.DSN == "":
		return Address{}, cli.Usagef("no database is configured; set --dsn or %s to postgres://…, mysql://…, PostgreSQL's host=… dbname=… or the path of a SQLite file",
			cli.EnvName("dsn"))
	case isURL && secondURL.MatchString(app.DSN):
		return Address{}, cli.Usagef("%s is a list of URLs; use one URL", app.Source("dsn"))
	case isURL && (scheme == "postgres" || scheme == "postgresql"):
		return parsePostgresURL(app)
	case isURL && (scheme == "mysql" || scheme == "mariadb"):
		return parseMySQLURL(app)
	case keywordFormat.MatchString(app.DSN) && !semicolonFormat.MatchString(app.DSN):
		return parsePostgres(app, app.DSN)
	case isMySQLDSN:
		return parseMySQLDSN(app)
	case isURL && scheme != "file":
		return Address{}, cli.Usagef("%s has an unsupported scheme; use postgres://…, mysql://…, PostgreSQL's host=… dbname=… or the path of a SQLite file",
			app.Source("dsn"))
	}

	return parseSQLiteDSN(app)
}

// parseSQLiteDSN accepts a path or a DSN such as file:app.db?_txlock=immediate, with or without the
// file: prefix. It adds the parameters that the library requires. The journal mode is left to the
// application.
func parseSQLiteDSN(app *cli.App) (Address, error) {
	path, parameters, _ := strings.Cut(app.DSN, "?")
	file := path
	if !strings.HasPrefix(path, "file:") {
		if strings.Contains(path, "=") {
			return Address{}, cli.Usagef("%s has an unknown key=value format; use PostgreSQL's host=… dbname=…, a postgres://… or mysql://… URL, or file:… for a SQLite file",
				app.Source("dsn"))
		}

		if !strings.Contains(parameters, "=") {
			// the question mark is part of the file name
			file = app.DSN
			parameters = ""
		}

		path = "file:" + (&url.URL{Path: file}).EscapedPath()
	}

	path, _, _ = strings.Cut(path, "#") // SQLite ignores the fragment

	if !strings.Contains(parameters, "_txlock=") {
		parameters += "&_txlock=immediate"
	}
	if !strings.Contains(parameters, "busy_timeout") {
		parameters += "&_pragma=busy_timeout(5000)"
	}

	return Address{
		driver:  "sqlite",
		DSN:     path + "?" + strings.TrimPrefix(parameters, "&"),
		file:    file,
		Dialect: dialect.SQLite,
	}, nil
}

// fileMode matches the mode parameter of a SQLite DSN.
var fileMode = regexp.MustCompile(`[?&]mode=([^&#]*)`)

// withoutCreate prevents SQLite from creating the file, because a mistyped path would look like an
// empty database. Read-only and in-memory modes are preserved.
func (a Address) withoutCreate() Address {
	if a.file == "" {
		return a
	}

	// The last mode takes precedence.
	if modes := fileMode.FindAllStringSubmatch(a.DSN, -1); len(modes) > 0 {
		mode := modes[len(modes)-1][1]
		if mode == "ro" || mode == "memory" {
			return a
		}
	}

	a.DSN += "&mode=rw"
	return a
}

// Open opens the database and its stores. A missing SQLite file is created only if create is set.
func Open(app *cli.App, create bool) (*DB, error) {
	a, err := ParseAddress(app)
	if err != nil {
		return nil, err
	}

	d := a.Dialect.WithNames(app.Names)
	if err := d.Validate(); err != nil {
		return nil, cli.Usagef("%w", err)
	}

	if create {
		// Do not create a SQLite file with a name such as localhost:5432.
		if _, err := os.Stat(a.file); err != nil && serverAddress.MatchString(a.file) {
			return nil, cli.Usagef("%s looks like a server address without a scheme; use postgres://host:port/database or mysql://host:port/database",
				app.Source("dsn"))
		}
	} else {
		a = a.withoutCreate()
	}

	db, err := a.connect()
	if err != nil {
		return nil, err
	}

	db.SetMaxOpenConns(maxConnections)
	db.SetMaxIdleConns(maxConnections)

	// Avoid prepared statements: a pooler may give each transaction a different connection.
	work := uow.New(uow.SQL(db, uow.Unprepared()), d)

	// This program does not know the service's MaxPayload, so use the highest allowed value.
	// Otherwise "outbox edit" could reject a payload that the service accepts.
	outbox := outboxstore.New(work, outboxstore.MaxPayload(input.MaxPayload))
	return &DB{DB: db, file: a.file, Dialect: d, UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox}, nil
}

// With opens an existing database, calls fn with it and closes it. See [DB.Run].
func With(ctx context.Context, app *cli.App, fn func(context.Context, *DB) error) error {
	const createFile = false
	db, err := Open(app, createFile)
	if err != nil {
		return err
	}
	return db.Run(ctx, fn)
}

// Run calls fn and closes db. If fn returns a database error, Run appends advice to run
// "watermill-inbox check".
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

	isDatabaseError := SQLState(err) != "" || dialect.Connection(err) || db.Dialect.Classify(err) != dialect.Other
	if isDatabaseError {
		return fmt.Errorf("%w; to diagnose the problem, run: watermill-inbox check", err)
	}

	return err
}

// SchemaVersion returns the version of the tables, or nil if they do not exist or its row is hidden.
func (db *DB) SchemaVersion(ctx context.Context) (v *int, err error) {
	_, err = db.Diagnostics("inbox.sql").LookRow(ctx, "version", nil, &v)
	if db.Dialect.Classify(err) == dialect.Missing {
		return nil, nil
	}
	return v, err
}
