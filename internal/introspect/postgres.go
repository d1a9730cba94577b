package introspect

import (
	"bufio"
	"context"
	"database/sql/driver"
	"net"
	"reflect"
	"runtime"
	"strings"
)

// The library waits for PostgreSQL's notifications (LISTEN) on a connection of the application's driver. This file
// extracts what that needs. pgx has a method that waits. For lib/pq, the library reads the connection's socket
// itself.

// PostgresConn holds the parts of a driver's connection that LISTEN needs. database/sql has no interface
// for them. Importing lib/pq would register the name "postgres", which the application may use for another driver.
type PostgresConn struct {
	Execer driver.ExecerContext // runs statements such as LISTEN
	PID    uint32               // the ID of the connection's server process

	// Only for pgx:
	//
	// Borrowed is set if the connection belongs to a pgx pool. Listening would keep it from that pool, so the
	// other fields are not set. Wait blocks until a notification arrives.
	Borrowed bool
	Wait     func(context.Context) (payload string, err error)

	// Only for lib/pq:
	Socket net.Conn
	Reader *bufio.Reader // the driver's buffer for reading Socket
}

// Postgres reads a connection of lib/pq or pgx, which can be wrapped. It returns nil for other drivers.
func Postgres(conn any) (*PostgresConn, error) {
	switch found, inner := unwrapDriver[driver.Conn](conn); found {
	case libPQ:
		return readPQ(inner)
	case pgx:
		return readPGX(inner)
	}
	return nil, nil
}

// readPQ reads the private fields of a connection of lib/pq.
func readPQ(conn any) (_ *PostgresConn, err error) {
	defer recoverAsUnreadable(&err, conn)

	r := newFieldReader(conn)
	c := &PostgresConn{
		PID:    uint32(r.int("pid")),
		Socket: fieldAs[net.Conn](r, libPQ.socketPath),
		Reader: fieldAs[*bufio.Reader](r, "buf"),
	}
	c.Execer, _ = conn.(driver.ExecerContext)
	if c.Execer == nil || c.Socket == nil || c.Reader == nil {
		r.fail("it has no socket, reader or ExecContext method")
	}

	return c, r.err
}

// readPGX uses the exported methods of the *pgx.Conn in a connection of pgx's package stdlib.
func readPGX(conn any) (_ *PostgresConn, err error) {
	defer recoverAsUnreadable(&err, conn)

	r := newFieldReader(conn)
	config := r.field("connConfig")

	// If pgx has removed that field, a pool's connection cannot be recognized. Borrowed is the safe assumption.
	if r.err != nil {
		return &PostgresConn{Borrowed: true}, r.err
	}

	// A connection that is borrowed from a pgx pool has a zero configuration. So does one from stdlib.OpenDB2, which is
	// not borrowed; closesItsConn tells the two apart. If closesItsConn cannot read its field, it records an error in r
	// and returns false.
	borrowed := config.IsZero() && !closesItsConn(r)
	if borrowed {
		return &PostgresConn{Borrowed: true}, r.err
	}

	// The rest checks and calls conn.Conn().PgConn().PID(), and wraps conn.Conn().WaitForNotification.
	execer, ok := conn.(driver.ExecerContext)
	native := callGetter(reflect.ValueOf(conn).MethodByName("Conn"))
	if !ok || !native.IsValid() {
		return nil, unreadableError(r.rootType, "the method Conn or ExecContext has changed")
	}

	backend, ok := nonNil[interface{ PID() uint32 }](callGetter(native.MethodByName("PgConn")))
	if !ok {
		return nil, unreadableError(r.rootType, "the method PgConn or PID has changed")
	}

	wait := native.MethodByName("WaitForNotification")
	if !wait.IsValid() || !returnsNotification(wait.Type()) {
		return nil, unreadableError(r.rootType, "the method WaitForNotification has changed")
	}

	waitForPayload := func(ctx context.Context) (_ string, err error) {
		defer recoverAsUnreadable(&err, conn)

		results := wait.Call([]reflect.Value{reflect.ValueOf(ctx)})
		if err, _ := results[1].Interface().(error); err != nil {
			return "", err
		}

		notification := results[0]
		if notification.IsNil() { // pgx has passed it to the application's OnNotification instead
			return "", nil
		}

		return notification.Elem().FieldByName("Payload").String(), nil
	}

	return &PostgresConn{Execer: execer, PID: backend.PID(), Wait: waitForPayload}, nil
}

// closesItsConn reports whether closing a stdlib connection closes its *pgx.Conn instead of releasing it to a
// pool. Nothing else distinguishes a connection of stdlib.OpenDB2 from a borrowed connection.
func closesItsConn(r *fieldReader) bool {
	f := r.fieldOfKind("close", reflect.Func)
	if !f.IsValid() || f.IsNil() {
		return false
	}

	// The compiler adds "-fm" to the name of a method value.
	return strings.HasSuffix(runtime.FuncForPC(f.Pointer()).Name(), ".(*Conn).Close-fm")
}

// returnsNotification reports whether f has the form func(context.Context) (*struct{ Payload string }, error).
func returnsNotification(f reflect.Type) bool {
	takesContext := f.NumIn() == 1 && f.In(0) == reflect.TypeFor[context.Context]()
	returnsPointer := f.NumOut() == 2 && f.Out(0).Kind() == reflect.Pointer && f.Out(1) == reflect.TypeFor[error]()
	if !takesContext || !returnsPointer {
		return false
	}

	notification := f.Out(0).Elem()
	payload := fieldIndex(notification, "Payload")
	return payload != nil && notification.FieldByIndex(payload).Type.Kind() == reflect.String
}

// callGetter returns the result of method, or the zero Value if it is not a getter.
func callGetter(method reflect.Value) reflect.Value {
	if !isGetter(method) {
		return reflect.Value{}
	}
	return method.Call(nil)[0]
}
