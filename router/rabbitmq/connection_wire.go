package rabbitmq

import (
	"net"
	"sync"
	"time"
)

// wire is the network connection that the driver uses. It adds a write timeout. It can also buffer
// small writes and send them together, because the overhead of a write exceeds the cost of a small
// message, for both client and broker.
type wire struct {
	net.Conn
	timeout time.Duration
	broker  string // the URL of the node, without its password
	login   *login // the credentials of this connection; nil without a Credentials function

	mu      sync.Mutex
	holders int
	held    []byte
}

// maxHeld is the number of buffered bytes at which the buffer is flushed.
const maxHeld = 32 << 10

// Write sends p to the broker, or buffers it if [wire.hold] has turned buffering on.
func (w *wire) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.holders == 0 && len(w.held) == 0 {
		return w.send(p)
	}

	w.held = append(w.held, p...)
	if w.holders > 0 && len(w.held) < maxHeld {
		return len(p), nil
	}

	return len(p), w.flush()
}

// hold buffers the writes of all goroutines until send is called. The caller must not wait for the
// broker in between, because the request may still be in the buffer.
func (w *wire) hold() (send func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.holders++
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.holders--
		if err := w.flush(); err != nil {
			_ = w.Close() // Write reported success, so this is how the driver sees the failure
		}
	}
}

func (w *wire) flush() error {
	if len(w.held) == 0 {
		return nil
	}
	_, err := w.send(w.held)
	w.held = w.held[:0]
	return err
}

func (w *wire) send(p []byte) (int, error) {
	if err := w.SetWriteDeadline(time.Now().Add(w.timeout)); err != nil {
		return 0, err
	}
	return w.Conn.Write(p)
}
