//go:build extended

package amqp_test

import (
	"bytes"
	"net"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
)

// version43 makes a server announce itself as RabbitMQ 4.3.
type version43 struct{ net.Conn }

func (c version43) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if _, value, found := bytes.Cut(p[:n], []byte("\x07versionS\x00\x00\x00")); found {
		copy(value[1:], "4.3.")
	}
	return n, err
}

// The server's own timeout does not expire in this test, so the subscriber must close the channel.
func TestB15_ConsumerTimeoutReturnsAllMessagesInOrder(t *testing.T) {
	q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true, "x-delivery-limit": 1000})
	q.cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		conn, err := amqp.DefaultDial(wait)(network, address)
		return version43{conn}, err
	}}

	log := testlog.New()
	q.logger = log
	q.cfg.Consume.Arguments = amqp.Table{"x-consumer-timeout": 1000}
	_, active := q.subscribe()
	q.cfg.Consume.Arguments = nil
	_, standby := q.subscribe()

	ids := series("a", 12) // more than the prefetch count
	q.publish(ids[0])
	slow := q.expect(active, ids[0])
	q.publish(ids[1:]...)

	for _, id := range ids {
		q.expect(standby, id).Ack()
	}

	slow.Ack()
	testutil.Eventually(t, "the event rabbitmq_consumer_resumed", func() bool {
		return log.Has("info", "rabbitmq_consumer_resumed")
	}, promptly, testutil.Showing(log.String))
	require.True(t, log.Has("error", "almost the consumer timeout"), log.String())
}
