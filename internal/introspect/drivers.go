package introspect

import (
	"database/sql/driver"
	"reflect"
	"strings"
)

// The library works around the defects of some SQL drivers, but imports none of them. This file recognizes a driver
// by the import path of its types, also behind wrappers, and lists the defects that apply to it.

// Driver describes the ways in which a SQL driver differs from the others. [CodeOf] reads its errors.
type Driver struct {
	// UnsafePrepared is set if the driver keeps a connection after a prepared statement has timed out. The
	// next prepared statement on that connection then receives the late response.
	UnsafePrepared bool
	// HidesAbort is set if the driver reports the commit of an aborted transaction as a success.
	HidesAbort bool
	// AbandonsStatement is set if the driver closes its connection after a timeout without canceling the statement.
	AbandonsStatement bool
	// KeepsFailedCommit is set if a connection returns to the pool with an open transaction after a failed commit.
	KeepsFailedCommit bool
	// SkipsCanceled is set if Exec can report success without running a statement whose context is canceled.
	SkipsCanceled bool

	socketPath        string            // the field path to the connection's net.Conn, for [Socket]; "" if not needed
	parameterReplacer *strings.Replacer // see [Driver.RespellRemedy]
}

// The drivers are compared by address, so each needs a separate value, even if it has no differences.
var (
	otherDriver = &Driver{}

	libPQ = &Driver{socketPath: "c"}
	pgx   = &Driver{socketPath: "conn.pgConn.conn"}
	// bun needs no socket, because its read timeout ends a call on a half-open connection.
	bun   = &Driver{UnsafePrepared: true, HidesAbort: true, AbandonsStatement: true}
	mysql = &Driver{socketPath: "netConn"}

	modernc  = &Driver{}
	ncruces  = &Driver{}
	glebarez = &Driver{KeepsFailedCommit: true, SkipsCanceled: true}
	mattn    = &Driver{parameterReplacer: strings.NewReplacer(
		"_pragma=busy_timeout(5000)", "_busy_timeout=5000",
		"_pragma=journal_mode(WAL)", "_journal_mode=WAL",
		"_pragma=synchronous(FULL)", "_synchronous=FULL",
	)}
)

// driverDeclaring returns the driver whose package declares t, or otherDriver.
func driverDeclaring(t Type) *Driver {
	switch {
	case t.In("lib/pq"): // "pq" alone would also match packages of tracing libraries
		return libPQ
	case t.inPGX() && t.Package != "github.com/jackc/pgx/stdlib": // that path is pgx v3, which is unsupported
		return pgx
	case t.In("bun/driver/pgdriver"):
		return bun
	case t.In("go-sql-driver/mysql"):
		return mysql
	case t.In("modernc.org/sqlite"):
		return modernc
	case t.In("ncruces/go-sqlite3"), t.In("ncruces/go-sqlite3/driver"), t.In("ncruces/go-sqlite3/internal/sqlite3_wrap"):
		return ncruces
	case t.In("glebarez/go-sqlite"):
		return glebarez
	case t.In("mattn/go-sqlite3"):
		return mattn
	}

	return otherDriver
}

// IsPGX reports whether the type of v belongs to pgx.
func IsPGX(v any) bool { return TypeOf(v).inPGX() }

// inPGX reports whether t is declared in a package of pgx.
func (t Type) inPGX() bool { return strings.Contains(t.Package, "/jackc/pgx/") }

// DriverOf describes a driver, which can be wrapped. For an unknown driver, it returns a Driver without defects, and
// false.
func DriverOf(d driver.Driver) (_ *Driver, recognized bool) {
	found, _ := unwrapDriver[driver.Driver](d)
	return found, found != otherDriver
}

// DriverOfConn is like [DriverOf] for a driver's connection.
func DriverOfConn(conn any) *Driver {
	found, _ := unwrapDriver[driver.Conn](conn)
	return found
}

// IsSQLite reports whether d describes one of the drivers of SQLite.
func (d *Driver) IsSQLite() bool { return d == modernc || d == ncruces || d == glebarez || d == mattn }

// IsGlebarez reports whether d describes github.com/glebarez/go-sqlite.
func (d *Driver) IsGlebarez() bool { return d == glebarez }

// RespellRemedy adapts a remedy, the advice in a warning or an error, to this driver. SQLite's drivers spell their
// connection parameters differently. The remedy must use the spelling of modernc.org/sqlite.
func (d *Driver) RespellRemedy(remedy string) string {
	if d.parameterReplacer == nil {
		return remedy
	}
	return d.parameterReplacer.Replace(remedy)
}

// maxConnWrappers limits how many wrappers around a driver or its connection, such as those of tracing
// libraries, are unwrapped.
const maxConnWrappers = 5

// unwrapDriver returns the recognized driver to which v belongs, and that driver's own value. If v is a wrapper, it
// follows the first field that implements the interface I, such as driver.Conn. It returns otherDriver and nil if
// it finds no recognized driver.
func unwrapDriver[I any](v any) (_ *Driver, inner any) {
	for range maxConnWrappers + 1 {
		if found := driverDeclaring(TypeOf(v)); found != otherDriver {
			return found, v
		}
		v = firstField[I](v)
	}
	return otherDriver, nil
}

// firstField returns the value of wrapper's first field whose type implements I. It returns nil if there is no such
// field, or if that field is nil.
func firstField[I any](wrapper any) any {
	for _, field := range structFields(wrapper) {
		if field.Type().Implements(reflect.TypeFor[I]()) {
			inner, _ := nonNil[I](field)
			return inner
		}
	}
	return nil
}
