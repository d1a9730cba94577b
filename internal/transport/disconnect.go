package transport

import (
	"reflect"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// disconnector closes the connections of a watermill-amqp subscriber. It uses reflection, because
// naming the connection's type would add the AMQP client to every program.
type disconnector struct {
	subscriber message.Subscriber
	last       atomic.Pointer[amqpConnection] // the last connection that disconnect closed
}

type amqpConnection interface {
	IsClosed() bool
	CloseDeadline(time.Time) error
}

func (d *disconnector) current() amqpConnection {
	method := reflect.ValueOf(d.subscriber).MethodByName("Connection")
	if !method.IsValid() {
		return nil
	}
	conn, _ := method.Call(nil)[0].Interface().(amqpConnection)
	return conn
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
