package rabbitmq

import (
	"errors"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// The AMQP driver closes the whole connection if it cannot decode a message, and the broker delivers
// that message again after each reconnect. This file confines the damage to the message's queue.
//
// Subscriptions normally use the shared connection, which is the subscriber's. A dedicated connection serves only one.

// isUndecodable reports whether the driver closed the connection because it could not decode data
// from the broker, such as a message with too many headers.
func isUndecodable(cause error) bool {
	var amqpErr *amqp.Error
	if !errors.As(cause, &amqpErr) || amqpErr.Server { // Server is set if the error comes from the broker, not the driver
		return false
	}

	// The driver passes on only the text of the cause.
	for _, decodeErr := range []error{amqp.ErrSyntax, amqp.ErrFrame, amqp.ErrFrameTooLarge, amqp.ErrUnexpectedFrame} {
		if strings.Contains(amqpErr.Reason, decodeErr.Error()) {
			return true
		}
	}

	return false
}

// awaitUndecodableLossCount returns how often the connection was lost because the driver could not decode a message.
// [subscription.startFirstConsumer] compares the counts before and after a failed start, because the error of the
// interrupted call need not show that cause.
func (c *connection) awaitUndecodableLossCount() int64 {
	c.mu.Lock()
	conn := c.conn
	watcherDone := c.watcherDone
	c.mu.Unlock()

	// [connection.watchNotifications] counts a loss in another goroutine, and watcherDone is closed when it has
	// finished. If the connection is already closed, wait for that, so that the result includes this loss.
	if conn != nil && conn.IsClosed() {
		<-watcherDone
	}
	return c.undecodableLosses.Load()
}

// isolateUndecodable handles a connection that the AMQP driver closed because it could not decode a message.
//
//   - On the shared connection, the message can be in any subscription's queue. The subscription
//     moves to a dedicated connection, so that the next loss affects only the queue with the
//     message.
//   - On a dedicated connection, the message is in this subscription's queue. isolateUndecodable logs that
//     and, where possible, lowers the prefetch count to 1.
func (q *subscription) isolateUndecodable(cause error) {
	s := q.subscriber
	isDedicated := q.connection != s.connection
	if isDedicated {
		// Fetch the next messages one at a time. Each lost connection counts as a delivery of every prefetched message,
		// which could exhaust the queue's delivery limit. The undecodable message was among the prefetched ones, so
		// q.prefetchCount() single fetches are enough to reach it. The subscription's next consumer prefetches 1 until
		// countSingleFetch has counted q.singleFetchesLeft down to 0.
		//
		// Auto-delete and exclusive queues keep their prefetch count, because restoring it later requires canceling the
		// consumer, which could delete such a queue.
		if !s.cfg.Queue.AutoDelete && !s.cfg.Queue.Exclusive {
			q.singleFetchesLeft = q.prefetchCount()
		}
		logQueueBlocked.Log(s.logger, cause, q.logFields())
		return
	}

	logUndecodable.Log(s.logger, cause, q.logFields())
	s.mu.Lock()
	defer s.mu.Unlock()

	// If s.closed is set, Close has already collected the connections that it must close, and would miss a new one.
	if !s.closed {
		q.connection = newSubscriberConnection(s.cfg, s.logger)
		s.dedicatedConnections = append(s.dedicatedConnections, q.connection)
	}
}

// closeDedicatedConnection closes the subscription's dedicated connection, if any, and returns to the shared
// connection.
//
// It is called when the subscription ends or fails to start, and when that connection is lost with no single fetches
// left.
func (q *subscription) closeDedicatedConnection() {
	s := q.subscriber
	if q.connection == s.connection {
		return
	}

	dedicated := q.connection
	q.connection = s.connection
	dedicated.close()

	s.mu.Lock()
	defer s.mu.Unlock()

	s.dedicatedConnections = slices.DeleteFunc(s.dedicatedConnections, func(c *connection) bool { return c == dedicated })
}
