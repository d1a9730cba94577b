package amqp_test

import (
	"net"
	"slices"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// counted counts writes to the network.
type counted struct {
	net.Conn
	writes *atomic.Int64
}

func (c counted) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// The messages of one Publish call share network writes and stay in order, even if some are duplicates.
func TestMessagesOfACallShareWrites(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)

	var writes atomic.Int64
	cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return counted{conn, &writes}, err
	}}

	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	require.NoError(t, p.Publish(name, messages(1)...))
	before := writes.Load()
	require.NoError(t, p.Publish(name, messages(256)...))
	require.LessOrEqual(t, writes.Load()-before, int64(10))

	_, err := channel.QueuePurge(name, false)
	require.NoError(t, err)
	repeated := messages(5)
	repeated = slices.Concat(repeated, repeated[2:], repeated)
	require.NoError(t, p.Publish(name, repeated...))

	for _, msg := range repeated {
		d, found, err := channel.Get(name, true)
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, msg.UUID, d.MessageId)
	}
}
