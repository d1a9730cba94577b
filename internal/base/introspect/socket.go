package introspect

import (
	"net"
	"reflect"
)

// Socket returns the network connection in a connection of lib/pq, pgx or go-sql-driver/mysql, which can be
// wrapped. It returns nil for other drivers. It reads only fields that do not change after connecting.
func Socket(conn any) (_ net.Conn, err error) {
	defer recoverAs(&err, conn)
	for range maxConnWrappers + 1 {
		switch t := TypeOf(conn); {
		case t.In("lib/pq"):
			return socketAt(conn, "c")
		case t.In("go-sql-driver/mysql"):
			return socketAt(conn, "netConn")
		case IsPGX(conn) && t.Package != "github.com/jackc/pgx/stdlib": // v3 was never supported
			return socketAt(conn, "conn.pgConn.conn")
		}
		conn = wrappedConn(conn)
	}
	return nil, nil
}

func socketAt(conn any, path string) (net.Conn, error) {
	r := read(conn)
	socket := fieldAs[net.Conn](r, path)
	return socket, r.err
}

// InnermostConn removes TLS and the wrappers of custom dialers from conn.
func InnermostConn(conn net.Conn) net.Conn {
	for range maxConnWrappers {
		for _, field := range structFields(conn) {
			if field.Type().Implements(reflect.TypeFor[net.Conn]()) {
				if inner, ok := nonNil[net.Conn](field); ok {
					conn = inner
					break
				}
			}
		}
	}
	return conn
}
