package database

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
)

// parseSQLiteDSN accepts a path or a DSN such as file:app.db?_txlock=immediate, with or without the
// file: prefix. It adds the parameters that the library requires. The journal mode is left to the
// application.
func parseSQLiteDSN(app *cli.App) (Address, error) {
	path, parameters, _ := strings.Cut(app.DSN, "?")
	file := path
	if !strings.HasPrefix(path, "file:") {
		// This is more likely a server's connection string in an unsupported format than the name of a file.
		if strings.Contains(path, "=") {
			return Address{}, cli.Usagef("%s has an unknown key=value format; use PostgreSQL's host=… dbname=…, a postgres://… or mysql://… URL, or file:… for a SQLite file",
				app.Source("dsn"))
		}

		if !strings.Contains(parameters, "=") {
			// No name=value follows, so a question mark is part of the file name.
			file = app.DSN
			parameters = ""
		}

		// SQLite reads a file: name as a URI, so characters such as ?, # and % in a plain path must be escaped.
		path = "file:" + (&url.URL{Path: file}).EscapedPath()
	}

	// SQLite ignores everything after a #, which would include the parameters that are appended below.
	path, _, _ = strings.Cut(path, "#")

	// Unless the user has chosen otherwise, take the write lock when a transaction begins, and wait up to 5 seconds
	// for it. Commands would otherwise fail whenever the service is writing.
	if !strings.Contains(parameters, "_txlock=") {
		parameters += "&_txlock=immediate"
	}
	if !strings.Contains(parameters, "busy_timeout") {
		parameters += "&_pragma=busy_timeout(5000)"
	}

	// A large statement or sort needs a temporary file, which a read-only container cannot create. The library handles
	// that in its transactions and migrations, but the commands also query the pool directly.
	if !strings.Contains(parameters, "temp_store") && !sqlitetemp.HasDirectory() {
		parameters += "&_pragma=temp_store(memory)"
	}

	return Address{
		driver:     "sqlite",
		DSN:        path + "?" + strings.TrimPrefix(parameters, "&"),
		sqliteFile: file,
		Dialect:    dialect.SQLite,
	}, nil
}

// fileMode matches the mode parameter of a SQLite DSN.
var fileMode = regexp.MustCompile(`[?&]mode=([^&#]*)`)

// withoutCreate returns the address with a mode that keeps SQLite from creating the file, because a mistyped path would
// look like an empty database. A read-only or in-memory address, or that of another database, is unchanged.
func (a Address) withoutCreate() Address {
	if a.sqliteFile == "" {
		return a
	}

	// The last mode takes precedence.
	if modes := fileMode.FindAllStringSubmatch(a.DSN, -1); len(modes) > 0 {
		mode := modes[len(modes)-1][1]
		if mode == "ro" || mode == "memory" {
			return a
		}
	}

	// Unlike the default mode rwc, rw does not create the file. parseSQLiteDSN always leaves a parameter for & to
	// follow.
	a.DSN += "&mode=rw"
	return a
}
