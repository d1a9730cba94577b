package halfopen

import (
	"net"
	"syscall"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// SocketConn is the [Conn] for a connection without a *sql.Conn.
//
// Go's socket has a read lock and a write lock, and the driver holds one of them while it waits for the server.
// SocketConn detects a wait by taking those locks. They are not fair, so the driver can take a lock again first, and
// consecutive statements then look like a single wait. The background read that pgx starts after a slow write can also
// look like a wait.
type SocketConn struct{ Socket net.Conn }

// AwaitResponse implements [Conn]. Without a socket, it returns immediately, so no call is ever seen as overdue.
func (c SocketConn) AwaitResponse() {
	raw := c.rawConn()
	if raw == nil {
		return
	}

	// These calls transfer nothing. They only wait for the socket's write and read locks, which the
	// driver holds while it waits for the server. The callback returns true to say that it is done. An error, as from a
	// closed socket, also ends the wait, and so is ignored.
	nothing := func(uintptr) bool { return true }
	_ = raw.Write(nothing)
	_ = raw.Read(nothing)
}

// rawConn returns the socket beneath any TLS layer. It returns nil if the socket is inaccessible, or if a custom
// dialer's connection has none.
func (c SocketConn) rawConn() (raw syscall.RawConn) {
	if socket, ok := introspect.InnermostConn(c.Socket).(syscall.Conn); ok {
		raw, _ = socket.SyscallConn()
	}
	return raw
}

// IsOpen reports whether the socket is known to be open.
func (c SocketConn) IsOpen() bool {
	raw := c.rawConn()

	// Control fails on a closed socket, and does not wait for the driver's read or write.
	return raw != nil && raw.Control(func(uintptr) {}) == nil
}

// CloseSocket implements [Conn]. It bypasses TLS, whose Close can block.
func (c SocketConn) CloseSocket() bool {
	if c.Socket == nil {
		return false
	}

	_ = introspect.InnermostConn(c.Socket).Close()
	return true
}
