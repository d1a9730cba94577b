package notify

import (
	"bufio"
	"bytes"
	"context"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"strings"
	"time"
)

// database/sql has no interface for notifications, and this library must not link a driver: lib/pq
// would register the name "postgres", which the application may use for another driver. This file
// therefore uses reflection. If a driver's layout is not recognized, the receivers poll.

// maxWrappers limits how many wrappers around a driver's connection, such as those of tracing
// libraries, are unwrapped.
const maxWrappers = 5

// FromDriver returns a Conn for a connection of lib/pq or pgx. The caller must have exclusive use
// of conn, and must close it afterward.
func FromDriver(conn any) (Conn, error) {
	for inner, depth := conn, 0; inner != nil && depth <= maxWrappers; depth++ {
		v := addressable(inner)
		switch path := v.Type().PkgPath(); {
		case v.Kind() != reflect.Struct:
			inner = nil
		case path == "github.com/lib/pq":
			return fromPQ(v)
		case strings.HasPrefix(path, "github.com/jackc/pgx/"):
			return fromPGX(v)
		default:
			inner = wrapped(v)
		}
	}
	return Conn{}, unrecognized(reflect.TypeOf(conn))
}

func unrecognized(t reflect.Type) error {
	return fmt.Errorf("%w with the driver connection %s", errors.ErrUnsupported, t)
}

// addressable returns the value that x points to, or else an addressable copy of x.
func addressable(x any) reflect.Value {
	v := reflect.ValueOf(x)
	if v.Kind() == reflect.Pointer && !v.IsNil() {
		return v.Elem()
	}
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}

// valueOf returns the value of a field of an addressable struct, even if the field is unexported.
// It returns nil for a missing field.
func valueOf(field reflect.Value) any {
	if !field.IsValid() {
		return nil
	}
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface()
}

// wrapped returns the connection inside a wrapper, or nil.
func wrapped(wrapper reflect.Value) any {
	for i := range wrapper.NumField() {
		if field := wrapper.Field(i); field.Type().Implements(reflect.TypeFor[driver.Conn]()) {
			return valueOf(field)
		}
	}
	return nil
}

// execOn returns the Exec function of a Conn. It bypasses the wrappers of conn.
func execOn(conn driver.ExecerContext) func(context.Context, string) (int64, error) {
	return func(ctx context.Context, statement string) (int64, error) {
		result, err := conn.ExecContext(ctx, statement, nil)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}
}

// fromPGX uses the exported methods of the *pgx.Conn in a connection of pgx's package stdlib.
func fromPGX(v reflect.Value) (Conn, error) {
	execer, ok := v.Addr().Interface().(driver.ExecerContext)
	native, config := v.Addr().MethodByName("Conn"), v.FieldByName("connConfig")
	if !ok || !native.IsValid() || !config.IsValid() {
		return Conn{}, unrecognized(v.Type())
	}
	if config.IsZero() { // listening would keep the connection from the pgx pool
		return Conn{}, fmt.Errorf("%w on a *sql.DB that borrows its connections from a pgx pool", errors.ErrUnsupported)
	}
	conn := native.Call(nil)[0]
	wait := conn.MethodByName("WaitForNotification")
	return Conn{
		PID:  conn.MethodByName("PgConn").Call(nil)[0].Interface().(interface{ PID() uint32 }).PID(),
		Exec: execOn(execer),
		Wait: func(ctx context.Context) (string, error) {
			results := wait.Call([]reflect.Value{reflect.ValueOf(ctx)})
			if err, _ := results[1].Interface().(error); err != nil || results[0].IsNil() {
				return "", err // the notification is nil if the application has set OnNotification
			}
			return results[0].Elem().FieldByName("Payload").String(), nil
		},
	}, nil
}

// fromPQ reads from the socket of a lib/pq connection. The driver's own Listener needs a connection
// string, which a pool with a custom connector does not have.
func fromPQ(v reflect.Value) (Conn, error) {
	execer, isExecer := v.Addr().Interface().(driver.ExecerContext)
	socket, hasSocket := valueOf(v.FieldByName("c")).(net.Conn)
	reader, hasReader := valueOf(v.FieldByName("buf")).(*bufio.Reader)
	pid, hasPID := valueOf(v.FieldByName("pid")).(int)
	if !hasPID {
		pid, hasPID = valueOf(v.FieldByName("processID")).(int) // older versions
	}
	if !isExecer || !hasSocket || !hasReader || !hasPID {
		return Conn{}, unrecognized(v.Type())
	}
	interruptOn := func(ctx context.Context) (stop func() bool) {
		return context.AfterFunc(ctx, func() { _ = socket.SetReadDeadline(time.Now()) })
	}
	return Conn{
		PID: uint32(pid),
		Exec: func(ctx context.Context, statement string) (int64, error) {
			defer interruptOn(ctx)()
			return execOn(execer)(context.WithoutCancel(ctx), statement)
		},
		Wait: func(ctx context.Context) (string, error) {
			defer interruptOn(ctx)()
			return readNotification(reader)
		},
	}, nil
}

// maxMessage is far above the size of any message that the server sends to an idle connection.
const maxMessage = 1 << 20

// readNotification returns the payload of the next NotificationResponse, and skips other messages.
// See https://www.postgresql.org/docs/current/protocol-message-formats.html.
func readNotification(r io.Reader) (string, error) {
	for {
		var header [5]byte // the type, and a length that includes itself
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return "", fmt.Errorf("read a notification: %w", err)
		}
		size := binary.BigEndian.Uint32(header[1:]) - 4
		if size > maxMessage {
			return "", fmt.Errorf("read a notification: the server sent a message of %d bytes", size)
		}
		body := make([]byte, size)
		if _, err := io.ReadFull(r, body); err != nil {
			return "", fmt.Errorf("read a notification: %w", err)
		}
		if header[0] == 'A' && size > 4 { // a process ID, then the channel and the payload, each ending in NUL
			_, payload, _ := bytes.Cut(body[4:size-1], []byte{0})
			return string(payload), nil
		}
	}
}
