package database

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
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
	const cantOpen = 14 // https://sqlite.org/rescode.html#cantopen
	var coded interface{ Code() int }
	return errors.As(err, &coded) && coded.Code()&0xff == cantOpen
}

// serverAddress matches a host:port address without a scheme.
var serverAddress = regexp.MustCompile(`^([^/@]+@)?[\w.-]+:\d+(/|$)`)

// Diagnose returns the likely cause of a connection error and a remedy.
func (db *DB) Diagnose(err error) (cause, remedy string) {
	detail := func(text string) string { return fmt.Sprintf("%s (%v)", text, err) }
	if cause, remedy, known := diagnoseMySQL(err); known {
		return cause, remedy
	}
	code, text := SQLState(err), err.Error()
	switch {
	case serverAddress.MatchString(db.file) && isCannotOpen(err):
		return fmt.Sprintf("%s was taken for the name of a SQLite file, and there is none", db.file),
			"write the address of a Postgres server as postgres://host:port/database"
	case db.file != "" && isCannotOpen(err):
		return fmt.Sprintf("there is no database file %s, or this user may not open it", db.file),
			"correct the path, or run: watermill-inbox migrate up, which makes the file but not its directory"
	case code == "28P01" || strings.Contains(text, "password authentication failed"):
		return detail("the server refuses the password, or the role does not exist"),
			"correct user and password in the connection string; special characters of a password are written as %XX"
	case code == "28000":
		return detail("the server does not let this role in"), "create the role, or allow it in the server's pg_hba.conf"
	case code == "3D000" || strings.Contains(text, "no such database"):
		return detail("the server has no such database"), "correct the name in the connection string, or run CREATE DATABASE"
	case code == "53300":
		return detail("the server has no connection left"), "raise max_connections, use smaller pools, or put PgBouncer in front"
	case strings.HasPrefix(code, "57P"):
		return detail("the server is starting or shutting down"), "wait for it, and run this again"
	case strings.Contains(text, "SSL"):
		return detail("client and server do not agree on TLS"), "set sslmode in the connection string: verify-full, or disable where the network is trusted"
	case errors.Is(err, context.DeadlineExceeded) || dialect.Connection(err):
		return detail("the database does not answer"), "see whether the server runs, and whether host, port and firewall are right"
	}
	return detail("the database cannot be opened"), "see whether this is a database of the kind that the connection string says, and its log"
}
