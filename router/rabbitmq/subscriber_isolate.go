package rabbitmq

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	amqp "github.com/rabbitmq/amqp091-go"
)

func newSubscriberConnection(cfg SubscriberConfig, logger watermill.LoggerAdapter) *connection {
	connection := cfg.Connection
	connection.Reconnect = nil // each subscription has a separate backoff
	return newConnection(connection, 30*time.Second, logger)
}

// undecodable reports whether the driver closed the connection because it could not decode data
// from the broker, such as a message with too many headers.
func undecodable(why error) bool {
	var said *amqp.Error
	if !errors.As(why, &said) || said.Server {
		return false
	}
	for _, cause := range []error{amqp.ErrSyntax, amqp.ErrFrame, amqp.ErrFrameTooLarge, amqp.ErrUnexpectedFrame} {
		if strings.Contains(said.Reason, cause.Error()) {
			return true
		}
	}
	return false
}

// lostOverMessages returns the number of connections that were lost to an undecodable message.
func (c *connection) lostOverMessages() int64 {
	c.mu.Lock()
	conn, watched := c.conn, c.watched
	c.mu.Unlock()
	if conn != nil && conn.IsClosed() {
		<-watched
	}
	return c.lostOverMessage.Load()
}

// isolate moves the subscription to a dedicated connection after an undecodable message has closed
// the shared connection. It is not yet known which queue has that message. With dedicated
// connections, the message no longer interrupts other subscriptions, and the next connection loss
// identifies its queue.
//
// If the subscription is already isolated, isolate logs that its queue has the message.
func (q *subscription) isolate(why error) {
	s := q.subscriber
	if q.connection != s.connection {
		// This queue has a message that the driver cannot decode. Each time that message closes the
		// connection, the broker counts a delivery for every prefetched message, which could
		// exhaust the queue's delivery limit. So fetch the next messages one at a time. Skip this
		// for auto-delete and exclusive queues: restoring the prefetch count requires canceling the
		// consumer, which could delete the queue.
		if !s.cfg.Queue.AutoDelete && !s.cfg.Queue.Exclusive {
			q.narrow = q.prefetch()
		}
		logQueueBlocked.Log(s.logger, why, q.fields())
		return
	}
	logUndecodable.Log(s.logger, why, q.fields())
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		q.connection = newSubscriberConnection(s.cfg, s.logger)
		s.isolated = append(s.isolated, q.connection)
	}
}

// rejoin closes the subscription's dedicated connection, if any, and returns to the shared
// connection.
func (q *subscription) rejoin() {
	s := q.subscriber
	if q.connection == s.connection {
		return
	}
	own := q.connection
	q.connection = s.connection
	own.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isolated = slices.DeleteFunc(s.isolated, func(c *connection) bool { return c == own })
}
