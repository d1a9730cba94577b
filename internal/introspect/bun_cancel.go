package introspect

import (
	"context"
	"database/sql/driver"
	"net"
)

// After a timeout, the PostgreSQL driver of the bun ORM closes its connection without canceling the statement. The
// server then holds the transaction's locks until that statement ends. Package uow therefore sends the cancel
// request itself, with the private values that this file reads from the connection.

// CancelTarget holds what a PostgreSQL cancel request needs.
type CancelTarget struct {
	PID, Secret uint32                                  // the server's process ID and its cancel key
	Dial        func(context.Context) (net.Conn, error) // connects as the driver does
}

// BunCancelTarget reads a connection of bun's driver, which can be wrapped or closed. It returns nil for other
// drivers. It reads only fields that do not change after connecting.
func BunCancelTarget(conn any) (_ *CancelTarget, err error) {
	defer recoverAsUnreadable(&err, conn)

	found, inner := unwrapDriver[driver.Conn](conn)
	if found != bun {
		return nil, nil
	}

	r := newFieldReader(inner)
	network := r.string("conf.Network")
	address := r.string("conf.Addr")
	dial := fieldAs[func(context.Context, string, string) (net.Conn, error)](r, "conf.Dialer")
	target := &CancelTarget{
		PID:    uint32(r.int("processID")),
		Secret: uint32(r.int("secretKey")),
		Dial: func(ctx context.Context) (net.Conn, error) {
			return dial(ctx, network, address)
		},
	}
	if r.err != nil {
		return nil, r.err
	}

	return target, nil
}
