package main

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

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// database is an open database with the stores on it.
type database struct {
	*sql.DB
	file    string // of SQLite
	dialect dialect.Dialect
	work    *uow.UnitOfWork
	inbox   *inboxstore.Store
	outbox  *outboxstore.Store
}

// connections are enough for a tool: the forwarder claims, writes back and renews at the same time.
const connections = 4

// address is where a database is, and by which driver it is reached.
type address struct {
	driver, dsn string
	file        string // of SQLite, as it was given
	dialect     dialect.Dialect
}

// secondURL matches a list of URLs. The second one would be sent as part of the database name. Servers
// truncate that name in their errors, after which its password cannot be recognized and redacted.
var secondURL = regexp.MustCompile(`(?i)[,;\s](postgres|postgresql|mysql|mariadb)://`)

// address reads the connection string. Its faults say nothing of what it holds.
func (t *tool) address() (address, error) {
	scheme, _, isURL := strings.Cut(t.dsn, "://")
	_, inForm := inMySQLForm(t.dsn)
	switch scheme = strings.ToLower(scheme); {
	case t.dsn == "":
		return address{}, usage("no database is named; set --dsn or %s to postgres://…, mysql://… or to the path of a SQLite file", variableName("dsn"))
	case isURL && secondURL.MatchString(t.dsn):
		return address{}, usage("%s is a list of URLs; use one URL", t.place("dsn"))
	case isURL && (scheme == "postgres" || scheme == "postgresql"):
		dsn, err := url.Parse(t.dsn)
		if err != nil {
			return address{}, usage("%s is no valid URL; write special characters of the password as %%XX", t.place("dsn"))
		}
		parameters := dsn.Query()
		if !parameters.Has("connect_timeout") {
			parameters.Set("connect_timeout", "10") // seconds; the driver would wait as long as the network does
		}
		dsn.RawQuery = parameters.Encode()
		return address{driver: "postgres", dsn: dsn.String(), dialect: dialect.Postgres}, nil
	case isURL && (scheme == "mysql" || scheme == "mariadb"):
		return t.mysqlURL()
	case inForm:
		return t.mysqlAddress()
	case isURL && scheme != "file":
		return address{}, usage("%s begins with a scheme that is not supported; use postgres://…, mysql://… or the path of a SQLite file", t.place("dsn"))
	}
	return t.sqliteAddress()
}

// sqliteAddress takes a path, and what services open a database by: file:app.db?_txlock=immediate, also without file:. It adds what
// the library needs. The file's journal mode it leaves alone: that is the application's to choose.
func (t *tool) sqliteAddress() (address, error) {
	path, parameters, _ := strings.Cut(t.dsn, "?")
	file := path
	if !strings.HasPrefix(path, "file:") {
		if strings.Contains(path, "=") {
			return address{}, usage("%s is in the form of key=value; use the form of a URL, postgres://…", t.place("dsn"))
		}
		if !strings.Contains(parameters, "=") {
			file, parameters = t.dsn, "" // the question mark is one of the file's name
		}
		path = "file:" + (&url.URL{Path: file}).EscapedPath()
	}
	path, _, _ = strings.Cut(path, "#") // SQLite ignores the rest
	for name, parameter := range map[string]string{"_txlock=": "_txlock=immediate", "busy_timeout": "_pragma=busy_timeout(5000)"} {
		if !strings.Contains(parameters, name) {
			parameters += "&" + parameter
		}
	}
	return address{driver: "sqlite", dsn: path + "?" + strings.TrimPrefix(parameters, "&"), file: file, dialect: dialect.SQLite}, nil
}

// fileMode finds the mode of a SQLite address, of which the last one counts.
var fileMode = regexp.MustCompile(`[?&]mode=([^&#]*)`)

// existing keeps SQLite from making the file: an empty one in the place of a name that was mistyped would look like a database
// without messages. A mode that writes nothing, or in memory only, stays.
func (a address) existing() address {
	modes := fileMode.FindAllStringSubmatch(a.dsn, -1)
	if writesNoFile := len(modes) > 0 && (modes[len(modes)-1][1] == "ro" || modes[len(modes)-1][1] == "memory"); a.file != "" && !writesNoFile {
		a.dsn += "&mode=rw" // the last one counts
	}
	return a
}

// open opens the database, and makes the stores on it. Only create lets it make a SQLite file.
func (t *tool) open(create bool) (*database, error) {
	a, err := t.address()
	if err != nil {
		return nil, err
	}
	d := a.dialect.WithNames(t.names)
	if err := d.Validate(); err != nil {
		return nil, usage("%w", err)
	}
	if !create {
		a = a.existing()
	} else if _, err := os.Stat(a.file); err != nil && serverAddress.MatchString(a.file) {
		return nil, usage("%s is the address of a server, not the name of a SQLite file; write it as postgres://host:port/database", t.place("dsn"))
	}
	db, err := a.connect()
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	// Unprepared: the database may be behind a pooler that gives each transaction another connection.
	work := uow.New(uow.SQL(db, uow.Unprepared()), d)
	outbox := outboxstore.New(work, outboxstore.MaxPayload(256<<20)) // an edited message may be as large as services make them, which nobody knows here
	return &database{DB: db, file: a.file, dialect: d, work: work, inbox: inboxstore.New(work), outbox: outbox}, nil
}

// with runs fn on the open database.
func (t *tool) with(ctx context.Context, fn func(context.Context, *database) error) error {
	db, err := t.open(false)
	if err != nil {
		return err
	}
	return db.use(ctx, fn)
}

// use runs fn and closes the database. What the database itself has refused is explained by check.
func (db *database) use(ctx context.Context, fn func(context.Context, *database) error) error {
	defer func() { _ = db.Close() }()
	if db.file != "" {
		if err := db.PingContext(ctx); cannotOpen(err) {
			f := diagnose(db, err)
			return fmt.Errorf("%s; %s", f.Cause, f.Remedy)
		}
	}
	err := fn(ctx, db)
	if err != nil && ctx.Err() != nil && !errors.Is(err, errUsage) {
		return fmt.Errorf("interrupted: %w", err)
	}
	if state(err) != "" || dialect.Connection(err) || db.dialect.Classify(err) != dialect.Other {
		return fmt.Errorf("%w; to find out why, run: watermill-inbox check", err)
	}
	return err
}
