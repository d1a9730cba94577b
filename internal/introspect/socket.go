package introspect

import (
	"database/sql/driver"
	"net"
	"reflect"
)

// A connection is half-open if its peer has disappeared without closing it, and a driver's call on it can then
// hang. The library ends such a call by closing the socket, which the drivers do not expose. This file finds that
// socket.

// Socket returns the network connection in a connection of lib/pq, pgx or go-sql-driver/mysql, which can be
// wrapped. It returns nil for other drivers. It reads only fields that do not change after connecting.
func Socket(conn any) (_ net.Conn, err error) {
	defer recoverAsUnreadable(&err, conn)

	found, inner := unwrapDriver[driver.Conn](conn)
	if found.socketPath == "" { // no field path to a socket is listed for this driver
		return nil, nil
	}

	r := newFieldReader(inner)
	socket := fieldAs[net.Conn](r, found.socketPath)
	return socket, r.err
}

// InnermostConn removes TLS and the wrappers of custom dialers from conn, so that the caller reaches the operating
// system's socket. It follows the first field of each wrapper that holds a net.Conn.
func InnermostConn(conn net.Conn) net.Conn {
	// Each pass removes one wrapper. Once conn wraps nothing, the remaining passes leave it unchanged.
	for range maxConnWrappers {
		for _, field := range structFields(conn) {
			if !field.Type().Implements(reflect.TypeFor[net.Conn]()) {
				continue
			}

			if inner, ok := nonNil[net.Conn](field); ok {
				conn = inner
				break
			}
		}
	}

	return conn
}
