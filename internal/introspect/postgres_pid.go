package introspect

import (
	"database/sql/driver"
	"reflect"
)

// PostgresPID returns the process ID that a connection of lib/pq or pgx received when it was opened.
// Unlike [Postgres], it also reads a connection that belongs to a pgx pool. It returns 0 if the ID is unknown.
//
// Package migrate compares it with the ID that the server reports. A pooler such as PgBouncer makes up the ID that
// it tells the driver, so equal IDs show that the connection is direct.
func PostgresPID(conn any) (pid uint32, err error) {
	defer recoverAsUnreadable(&err, conn)

	c, err := Postgres(conn)
	if err != nil {
		return 0, err
	}
	if c == nil { // another driver
		return 0, nil
	}
	if !c.Borrowed {
		return c.PID, nil
	}

	// The function Postgres leaves PID unset for a connection that is borrowed from a pgx pool. These lines remove any
	// wrappers and call conn.Conn().PgConn().PID(). If Conn is missing, reflect panics, which recoverAsUnreadable
	// reports.
	_, conn = unwrapDriver[driver.Conn](conn)
	native := callGetter(reflect.ValueOf(conn).MethodByName("Conn"))
	pgConn := callGetter(native.MethodByName("PgConn"))
	if backend, ok := nonNil[interface{ PID() uint32 }](pgConn); ok {
		pid = backend.PID()
	}

	return pid, nil
}
