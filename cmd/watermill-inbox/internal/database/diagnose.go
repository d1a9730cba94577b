package database

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// InsufficientPrivilege is PostgreSQL's SQLSTATE for a missing privilege.
const InsufficientPrivilege = "42501"

// The SQLSTATEs of connection errors: https://www.postgresql.org/docs/current/errcodes-appendix.html
const (
	postgresInvalidAuthorization = "28000"
	postgresInvalidPassword      = "28P01"
	postgresNoDatabase           = "3D000"
	postgresUndefinedObject      = "42704"
	postgresTooManyConnections   = "53300"
	postgresShutdownPrefix       = "57P"
)

// SQLState returns the SQLSTATE of a Postgres error, or "" for other errors.
func SQLState(err error) string {
	var pgErr interface{ SQLState() string }
	if errors.As(err, &pgErr) {
		return pgErr.SQLState()
	}
	return ""
}

// isCannotOpen reports whether a SQLite file is missing or inaccessible.
func isCannotOpen(err error) bool {
	const cantOpen = 14          // https://sqlite.org/rescode.html#cantopen
	const primaryCodeMask = 0xff // the higher bits hold the extended code

	var coded interface{ Code() int }
	return errors.As(err, &coded) && coded.Code()&primaryCodeMask == cantOpen
}

// serverAddress matches a host:port address without a scheme.
var serverAddress = regexp.MustCompile(`^([^/@]+@)?[\w.-]+:\d+(/|$)`)

// tlsFailure matches the TLS errors of the drivers and of the standard library.
var tlsFailure = regexp.MustCompile(`\b(SSL|TLS)\b|\b(tls|x509): `)

// Diagnose returns the likely cause of a connection error and a remedy.
//
// The first matching case applies, so specific causes come before general ones. Some cases also match the error's
// text, because PgBouncer does not use the server's SQLSTATEs for its own errors.
func (db *DB) Diagnose(err error) (cause, remedy string) {
	detail := func(text string) string { return fmt.Sprintf("%s (%v)", text, err) }
	if cause, remedy, known := diagnoseMySQL(err); known {
		return cause, remedy
	}

	code := SQLState(err)
	text := err.Error()
	switch {
	// SQLite; db.sqliteFile is empty for the other databases
	case serverAddress.MatchString(db.sqliteFile) && isCannotOpen(err):
		return fmt.Sprintf("%s has no URL scheme, so it was treated as a SQLite file, which does not exist", db.sqliteFile),
			"for PostgreSQL, use postgres://host:port/database; for MySQL, use mysql://host:port/database"
	case db.sqliteFile != "" && isCannotOpen(err):
		return fmt.Sprintf("the database file %s does not exist or is not accessible", db.sqliteFile),
			"check the path and permissions, or run watermill-inbox migrate up, which creates the file but not its directory"
	case db.sqliteFile != "":
		return detail("the database file cannot be opened"),
			"check that it is a SQLite database, and check the parameters after the question mark"

	// PostgreSQL and PgBouncer
	case code == postgresUndefinedObject || strings.Contains(text, "unsupported startup parameter"): // the latter is PgBouncer's
		return detail("the server rejected a parameter of the connection string"),
			"remove that parameter; to select a schema, use search_path or --schema"
	case code == postgresInvalidPassword || strings.Contains(text, "password authentication failed"):
		return detail("authentication failed: the password is wrong or the role does not exist"),
			"check the user and password in the connection string; percent-encode special characters in the password (%XX)"
	case code == postgresInvalidAuthorization:
		return detail("this role is not allowed to connect"),
			"create the role, or allow it in the server's pg_hba.conf"
	case code == postgresNoDatabase || strings.Contains(text, "no such database"):
		return detail("the database does not exist"),
			"check the database name in the connection string, or run CREATE DATABASE"
	case code == postgresTooManyConnections:
		return detail("the server has reached its connection limit"),
			"raise max_connections, use smaller pools, or use a pooler such as PgBouncer"
	case strings.HasPrefix(code, postgresShutdownPrefix):
		return detail("the server is starting or shutting down"),
			"try again when the server is available"

	// Any server
	case tlsFailure.MatchString(text) && db.Dialect.Name == dialect.MySQL.Name:
		return detail("TLS negotiation failed"),
			"enable TLS on the server, and set SSL_CERT_FILE for a private CA; on a trusted network, you can use tls=false"
	case tlsFailure.MatchString(text):
		return detail("TLS negotiation failed"),
			"enable TLS on the server, and set sslrootcert for a private CA; on a trusted network, you can use sslmode=disable"
	case errors.Is(err, context.DeadlineExceeded) || dialect.Connection(err):
		return detail("the database is unreachable"),
			"check that the server is running, and check the host, port and firewall"
	}

	return detail("the database cannot be opened"),
		"check that the connection string matches the database type, and check the database log"
}
