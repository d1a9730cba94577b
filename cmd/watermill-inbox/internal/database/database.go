package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	_ "modernc.org/sqlite" // SQLite, without cgo

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/input"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DB is an open connection pool with its stores.
type DB struct {
	*sql.DB
	sqliteFile string // SQLite only
	server     string // see Address.server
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

// Open opens the pool and its stores, without connecting. If create is set, the first connection creates a missing
// SQLite file. Open sets app.DescribeLocation, so that every prompt names this database.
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
		if _, err := os.Stat(a.sqliteFile); err != nil && serverAddress.MatchString(a.sqliteFile) {
			return nil, cli.Usagef("%s looks like a server address without a scheme; use postgres://host:port/database or mysql://host:port/database",
				app.Source("dsn"))
		}
	} else {
		a = a.withoutCreate()
	}

	db, err := a.openPool()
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
	opened := &DB{
		DB:         db,
		sqliteFile: a.sqliteFile,
		server:     a.server,
		Dialect:    d,
		UnitOfWork: work,
		Inbox:      inboxstore.New(work),
		Outbox:     outbox,
	}

	app.DescribeLocation = opened.describeLocation
	return opened, nil
}

// With opens an existing database, calls fn with it and closes it. See [DB.RunAndClose].
func With(ctx context.Context, app *cli.App, fn func(context.Context, *DB) error) error {
	const createFile = false
	db, err := Open(app, createFile)
	if err != nil {
		return err
	}
	return db.RunAndClose(ctx, fn)
}

// MigrationError is the error of a migration, which names its remedy. The command "check" would only say to migrate.
type MigrationError struct{ Err error }

func (e MigrationError) Error() string { return e.Err.Error() }
func (e MigrationError) Unwrap() error { return e.Err }

// RunAndClose calls fn and closes db. If fn returns a database error other than a [MigrationError], RunAndClose appends
// advice to run "watermill-inbox check".
func (db *DB) RunAndClose(ctx context.Context, fn func(context.Context, *DB) error) error {
	defer func() { _ = db.Close() }()

	// SQLite opens its file on first use. Connect now, so that a wrong path gets a diagnosis instead of the driver's
	// bare error from the command's first query.
	if db.sqliteFile != "" {
		if err := db.PingContext(ctx); isCannotOpen(err) {
			cause, remedy := db.Diagnose(err)
			return fmt.Errorf("%s; %s", cause, remedy)
		}
	}

	err := fn(ctx, db)

	// An interrupt also causes driver errors, which say nothing about the database. A usage error stays as it is,
	// because Ctrl-C at a prompt only declines the change.
	if err != nil && ctx.Err() != nil && !errors.Is(err, cli.ErrUsage) {
		return fmt.Errorf("interrupted: %w", err)
	}

	if errors.As(err, new(MigrationError)) {
		return err
	}

	// The tests recognize any error of a PostgreSQL server, a missing privilege, a connection failure, and an error that
	// the dialect knows, such as a missing table.
	isDatabaseError := SQLState(err) != "" || dberror.IsPermissionDenied(err) ||
		dialect.Connection(err) || db.Dialect.Classify(err) != dialect.Other
	if isDatabaseError {
		return fmt.Errorf("%w; to diagnose the problem, run: watermill-inbox check", err)
	}

	return err
}

// SchemaVersion returns the version of the tables. It returns nil if the version table does not exist, or the query
// finds no row in it.
//
// Row-level security can hide the row from the role. Callers use [DB.RowSecurity] to tell that from a missing table.
func (db *DB) SchemaVersion(ctx context.Context) (v *int, err error) {
	_, err = db.Diagnostics("schema.sql").RowWithoutTx(ctx, "read_schema_version", nil, &v)
	if db.Dialect.Classify(err) == dialect.Missing {
		return nil, nil
	}
	return v, err
}
