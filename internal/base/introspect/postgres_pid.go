package introspect

import (
	"database/sql/driver"
	"reflect"
)

// PostgresPID returns the process ID that a connection of lib/pq or pgx received when it was opened.
// Unlike [Postgres], it also reads a connection that belongs to a pgx pool. It returns 0 if the ID is unknown.
func PostgresPID(conn any) (pid uint32, err error) {
	defer recoverAs(&err, conn)
	c, err := Postgres(conn)
	if err != nil || c == nil {
		return 0, err
	}
	if !c.Borrowed {
		return c.PID, nil
	}

	_, conn = unwrapDriver[driver.Conn](conn)
	native := callGetter(reflect.ValueOf(conn).MethodByName("Conn"))
	if backend, ok := nonNil[interface{ PID() uint32 }](callGetter(native.MethodByName("PgConn"))); ok {
		pid = backend.PID()
	}

	return pid, nil
}
