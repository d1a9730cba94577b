package transport

import (
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// disconnector closes the connections of a watermill-amqp subscriber.
type disconnector struct {
	subscriber message.Subscriber
	current    func() introspect.AMQPConn
	last       atomic.Pointer[introspect.AMQPConn] // the last connection that disconnect closed
}

func (d *disconnector) disconnect() {
	if conn := d.current(); conn != nil && !conn.IsClosed() {
		d.last.Store(&conn)
		_ = conn.CloseDeadline(time.Now().Add(time.Second)) // the socket is closed even after an error
	}
}

// awaitReconnect implements [Traits.AwaitReconnect].
func (d *disconnector) awaitReconnect(timeout time.Duration) {
	last := d.last.Load()
	if last == nil {
		return
	}
	for deadline := time.Now().Add(timeout); d.current() == *last && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	if s, ok := d.subscriber.(interface{ Closed() bool }); ok && s.Closed() {
		d.disconnect()
	}
}
