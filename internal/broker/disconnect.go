package broker

import (
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// disconnector closes the connections of a watermill-amqp subscriber whose nacks do not requeue. The broker requeues
// the unacked messages of a closed connection, so this is the only way to return them.
type disconnector struct {
	subscriber  message.Subscriber
	currentConn func() introspect.AMQPConn          // the subscriber replaces its connection when it reconnects
	lastClosed  atomic.Pointer[introspect.AMQPConn] // by disconnect
}

// disconnectTimeout limits the wait for the broker to confirm that a connection is closed.
const disconnectTimeout = time.Second

// disconnect closes the subscriber's current connection, and waits until it is closed, so that a later nack cannot
// reach the broker and discard its message. The wait is limited, and disconnect does not report whether it timed out.
// It remembers the connection for awaitReconnect.
func (d *disconnector) disconnect() {
	conn := d.currentConn()
	if conn == nil || conn.IsClosed() {
		return
	}

	d.lastClosed.Store(&conn)
	_ = conn.CloseDeadline(time.Now().Add(disconnectTimeout)) // the socket is closed even after an error

	// CloseDeadline returns immediately if another goroutine has begun to close the connection. Until that goroutine
	// has finished, a nack can still reach the broker. If it is another call of disconnect, it needs up to
	// disconnectTimeout, so this wait is longer.
	deadline := time.Now().Add(3 * disconnectTimeout)
	for !conn.IsClosed() && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
}

// awaitReconnect waits, at most for timeout, until the subscriber has replaced the connection that disconnect closed.
// watermill-amqp reconnects even after Close, so awaitReconnect closes the new connection of a closed subscriber.
func (d *disconnector) awaitReconnect(timeout time.Duration) {
	last := d.lastClosed.Load()

	// disconnect has closed no connection, so no reconnect is expected.
	if last == nil {
		return
	}

	deadline := time.Now().Add(timeout)
	for d.currentConn() == *last && time.Now().Before(deadline) {
		time.Sleep(10 * time.Millisecond)
	}

	// If the subscriber was closed while it reconnected, its new connection would stay open.
	if s, ok := d.subscriber.(interface{ Closed() bool }); ok && s.Closed() {
		d.disconnect()
	}
}
