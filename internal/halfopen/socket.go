package halfopen

import (
	"net"
	"syscall"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// SocketConn is the [Conn] for a driver that is used without database/sql.
//
// It detects a wait by queuing behind the driver's read or write. That queue is not fair, so consecutive
// statements can look like a single wait.
type SocketConn struct{ Socket net.Conn }

// AwaitResponse implements [Conn]. It does not block if a custom dialer's connection has no socket.
func (c SocketConn) AwaitResponse() {
	if socket, ok := introspect.InnermostConn(c.Socket).(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			nothing := func(uintptr) bool { return true }
			_, _ = raw.Write(nothing), raw.Read(nothing)
		}
	}
}

// CloseSocket implements [Conn]. It bypasses TLS, whose Close can block.
func (c SocketConn) CloseSocket() bool {
	if c.Socket != nil {
		_ = introspect.InnermostConn(c.Socket).Close()
	}
	return c.Socket != nil
}
