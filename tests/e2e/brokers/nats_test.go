//go:build release

package brokers

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func init() {
	transports["nats"] = transport{
		start: startNATS, startPrivate: startNATS, publisher: newNATSPublisher, subscriber: newGuardedNATSSubscriber,
		classify: classifyNATS, prepare: prepareNATS, left: leftInNATS,
	}
}

// startNATS runs a server with JetStream in this process.
func startNATS(t *testing.T) broker {
	port, err := services.FreePort()
	require.NoError(t, err)

	dir := t.TempDir()
	var s *server.Server
	start := func() {
		s, err = server.NewServer(&server.Options{Host: "127.0.0.1", Port: port, JetStream: true, StoreDir: dir, NoSigs: true})
		require.NoError(t, err)
		s.Start()
		require.True(t, s.ReadyForConnections(patience))
	}

	stop := func() {
		s.Shutdown()
		s.WaitForShutdown()
	}

	start()
	t.Cleanup(stop)

	return broker{address: s.ClientURL(), stop: stop, restart: start}
}

func prepareNATS(t *testing.T, s subscription) {
	maxPending := 2 * s.inFlight // enough for two processes
	if s.inFlight == 1 {
		maxPending = 1 // delivers in order
	}
	require.NoError(t, createNATSConsumer(jetStream(t, s.address), s.topic, s.group, s.ackTimeout, maxPending))
}

func leftInNATS(t *testing.T, s subscription) int {
	connection := natsConnection(t, s.address)
	defer connection.Close()
	js, err := connection.JetStream(nats.MaxWait(patience))
	require.NoError(t, err)
	info, err := js.ConsumerInfo(s.topic, s.group)
	require.NoError(t, err)
	return int(info.NumPending) + info.NumAckPending
}

func natsConnection(t *testing.T, address string) *nats.Conn {
	connection, err := nats.Connect(address, nats.Timeout(patience))
	require.NoError(t, err)
	t.Cleanup(connection.Close)
	return connection
}

func jetStream(t *testing.T, address string) nats.JetStreamContext {
	js, err := natsConnection(t, address).JetStream(nats.MaxWait(patience))
	require.NoError(t, err)
	return js
}
