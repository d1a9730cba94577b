package mysqluow

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// When a statement's context is canceled, the driver closes the socket. The server does not notice
// until the statement ends, and holds the transaction's locks until then, including the inbox row.
// This file kills such an abandoned session.
//
// A session's ID does not prove that the session is ours. Another server, or the same one after a
// restart, uses the same IDs, and a proxy can pass a session on to another client. A session is
// therefore killed only if the server is unchanged and reports our own socket as its client.
//
// A named lock (GET_LOCK) would identify our session even behind a proxy, but it is not used, because it changes how
// other statements behave. The server normally retries a statement that conflicts with DDL such as RENAME TABLE. If
// the session holds a named lock, that statement fails with a deadlock instead.

// serverSession identifies a session on a server. The zero value is an unidentified session.
type serverSession struct {
	id     uint64
	server string // differs between servers, and after a restart
}

// sessionQuery returns the two fields of a serverSession. The upper bits of UUID_SHORT are the server's ID and the time
// of its startup, so they change after a restart. The casts make the driver return both columns as bytes.
const sessionQuery = `SELECT CAST(CONNECTION_ID() AS BINARY), CAST(CONCAT_WS(' ', @@hostname, @@port, UUID_SHORT() >> 24) AS BINARY)`

// identifySession records the connection's session. If a server or proxy rejects the query, the connection
// remains usable, and its session is never killed.
func (c *conn) identifySession(ctx context.Context) error {
	row, err := c.readRow(ctx, sessionQuery)
	if err != nil {
		// The error matters only if it has broken the connection.
		if !c.driverConn.IsValid() {
			return err
		}
		return nil
	}

	if id, err := strconv.ParseUint(row[0], 10, 64); err == nil {
		c.session = serverSession{id: id, server: row[1]}
	}

	return nil
}

// killIfAbandoned kills the session if the driver has closed the connection during a unit of work.
// It must be called before COMMIT is sent, so that the transaction can only roll back.
//
// If the kill fails, the server only releases the locks later, so its errors are ignored.
func (c *conn) killIfAbandoned() {
	// The driver's connection is invalid once a cancellation has closed its socket. DDL at the start of a transaction
	// does not set hasRunStatement, so it is not killed: it commits implicitly and holds no inbox row.
	abandoned := c.transaction == unitOfWorkTransaction && c.hasRunStatement && !c.driverConn.IsValid()
	if !abandoned || c.session == (serverSession{}) {
		return
	}

	// The timeout is 2 seconds, because the database may be unavailable, and the caller's rollback waits for this
	// function. It must stay below halfopen.Interval, after which package halfopen would suspect that rollback of
	// hanging. OutsideTransaction marks the context as deliberately outside the unit of work.
	ctx, cancel := context.WithTimeout(txmark.OutsideTransaction(context.Background()), halfopen.Interval*2/5)
	defer cancel()

	// This connection bypasses the pool, which may be full.
	killer, err := c.connector.connect(ctx)
	if err != nil {
		return
	}
	defer func() { _ = killer.Close() }()

	if killer.canKill(ctx, c) {
		_, _ = killer.driverConn.ExecContext(ctx, fmt.Sprintf("KILL CONNECTION %d", c.session.id), nil)
	}
}

// canKill reports whether a KILL of target's session ID is certain to affect no other client. c is the new connection
// that would send the KILL, and target is the connection whose socket the driver has closed.
func (c *conn) canKill(ctx context.Context, target *conn) bool {
	if c.session.server != target.session.server {
		return false
	}

	// With the PROXY protocol, the server reports the address that a proxy gives it, so a matching address would not
	// prove a direct connection. The row has the variable's name and value. Only some servers have this variable.
	setting, err := c.readRow(ctx, `SHOW GLOBAL VARIABLES LIKE 'proxy_protocol_networks'`)
	// io.EOF means that the variable does not exist.
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	if err == nil && setting[1] != "" {
		return false
	}

	// Both connections must reach the server without a proxy. If c had one, the proxy could send the KILL to another
	// server than the checks, or interpret the ID as that of one of its own clients.
	return c.serverSeesSocketOf(ctx, c) && c.serverSeesSocketOf(ctx, target)
}

// serverSeesSocketOf reports whether c's server lists the socket of other as the client of other's session.
// Such a session ends with that socket, so it never serves another client.
func (c *conn) serverSeesSocketOf(ctx context.Context, other *conn) bool {
	local, ok := localAddress(other.driverConn)
	if !ok {
		return false
	}

	// An account needs no privilege to list or kill its own sessions.
	query := fmt.Sprintf("SELECT CAST(HOST AS BINARY) FROM information_schema.PROCESSLIST WHERE ID = %d", other.session.id)
	row, err := c.readRow(ctx, query)
	if err != nil {
		return false
	}

	return hostMatchesAddress(ctx, row[0], local)
}

// localAddress returns the client's end of a TCP connection, which may be closed.
func localAddress(c driver.Conn) (_ netip.AddrPort, ok bool) {
	socket, err := introspect.Socket(c)
	if err != nil || socket == nil {
		return netip.AddrPort{}, false
	}

	address, ok := socket.LocalAddr().(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}, false
	}
	return address.AddrPort(), true
}

// hostMatchesAddress reports whether a HOST value of the process list denotes the given address. The value
// has the form host:port, without brackets around an IPv6 address. The host is a name if the server
// has found one.
func hostMatchesAddress(ctx context.Context, listed string, address netip.AddrPort) bool {
	host, samePort := strings.CutSuffix(listed, fmt.Sprintf(":%d", address.Port()))
	if !samePort {
		return false
	}

	candidates, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return false
	}

	for _, candidate := range candidates {
		if candidate.Unmap() == address.Addr().Unmap() {
			return true
		}
	}
	return false
}
