package rabbitmq

import (
	"net"
	"sync"
	"time"
)

// socket is the network connection that the driver uses. It adds a write timeout. It can also buffer
// small writes and send them together, because the overhead of a write exceeds the cost of a small
// message, for both client and broker.
type socket struct {
	net.Conn
	writeTimeout time.Duration
	brokerURL    string // the URL of the node without its password, for log lines

	// login holds the credentials of this connection, and is nil without a Credentials function. If the broker denies
	// access and that function now returns other credentials, the connection is replaced.
	login *login

	mu          sync.Mutex
	bufferUsers int // calls of bufferWrites that have not flushed yet
	buffer      []byte
}

// maxBuffered is the number of buffered bytes at which the buffer is flushed.
const maxBuffered = 32 << 10

// Write sends p to the broker, or buffers it if [socket.bufferWrites] has turned buffering on.
func (sock *socket) Write(p []byte) (int, error) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	// A direct write requires an empty buffer, because p must not overtake bytes that were written earlier.
	if sock.bufferUsers == 0 && len(sock.buffer) == 0 {
		return sock.writeWithTimeout(p)
	}

	sock.buffer = append(sock.buffer, p...)
	if sock.bufferUsers > 0 && len(sock.buffer) < maxBuffered {
		return len(p), nil
	}

	// The buffer has reached maxBuffered, or buffering has ended and p follows bytes that were still waiting.
	return len(p), sock.flush()
}

// bufferWrites buffers the writes of all goroutines until the returned function is called, which sends the buffer.
// The publisher uses it to send a batch of messages together. Calls may overlap, and buffering ends with the last.
//
// The caller must not wait for the broker in between, because the request may still be in the buffer.
func (sock *socket) bufferWrites() (flush func()) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	sock.bufferUsers++
	return func() {
		sock.mu.Lock()
		defer sock.mu.Unlock()

		sock.bufferUsers--
		if err := sock.flush(); err != nil {
			_ = sock.Close() // Write reported success, so this is how the driver sees the failure
		}
	}
}

// flush sends the buffer. The caller holds sock.mu.
func (sock *socket) flush() error {
	if len(sock.buffer) == 0 {
		return nil
	}
	_, err := sock.writeWithTimeout(sock.buffer)
	sock.buffer = sock.buffer[:0]
	return err
}

// writeWithTimeout writes p to the network within the write timeout. The caller holds sock.mu.
func (sock *socket) writeWithTimeout(p []byte) (int, error) {
	if err := sock.SetWriteDeadline(time.Now().Add(sock.writeTimeout)); err != nil {
		return 0, err
	}
	return sock.Conn.Write(p)
}
