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
	brokerURL    string // the URL of the node, without its password
	login        *login // the credentials of this connection; nil without a Credentials function

	mu          sync.Mutex
	bufferUsers int // calls of bufferWrites that have not flushed yet
	buffer      []byte
}

// maxBuffered is the number of buffered bytes at which the buffer is flushed.
const maxBuffered = 32 << 10

// Write sends p to the broker, or buffers it if [socket.bufferWrites] has turned buffering on.
func (w *socket) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	// A direct write requires an empty buffer, because p must not overtake bytes that were written earlier.
	if w.bufferUsers == 0 && len(w.buffer) == 0 {
		return w.writeWithTimeout(p)
	}

	w.buffer = append(w.buffer, p...)
	if w.bufferUsers > 0 && len(w.buffer) < maxBuffered {
		return len(p), nil
	}

	// The buffer has reached maxBuffered, or buffering has ended and p follows bytes that were still waiting.
	return len(p), w.flush()
}

// bufferWrites buffers the writes of all goroutines until the returned function is called, which sends the buffer.
// The publisher uses it to send a batch of messages together. Calls may overlap, and buffering ends with the last.
//
// The caller must not wait for the broker in between, because the request may still be in the buffer.
func (w *socket) bufferWrites() (flush func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.bufferUsers++
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()

		w.bufferUsers--
		if err := w.flush(); err != nil {
			_ = w.Close() // Write reported success, so this is how the driver sees the failure
		}
	}
}

// flush sends the buffer. The caller holds w.mu.
func (w *socket) flush() error {
	if len(w.buffer) == 0 {
		return nil
	}
	_, err := w.writeWithTimeout(w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

// writeWithTimeout writes p to the network within the write timeout. The caller holds w.mu.
func (w *socket) writeWithTimeout(p []byte) (int, error) {
	if err := w.SetWriteDeadline(time.Now().Add(w.writeTimeout)); err != nil {
		return 0, err
	}
	return w.Conn.Write(p)
}
