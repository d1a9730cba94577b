package brokers

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestA4_C5_NATSJetStream(t *testing.T) {
	t.Parallel()
	exactlyOnce(t, "nats", natsServer(t), 2)
}

func init() {
	transports["nats"] = transport{publisher: natsPublisher, subscriber: natsSubscriber, prepare: prepareNATS, left: leftInNATS}
}

// natsServer runs a server with JetStream in this process.
func natsServer(t *testing.T) (address string) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: t.TempDir(), NoSigs: true})
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	require.True(t, s.ReadyForConnections(patience))
	return s.ClientURL()
}

func natsPublisher(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return wmnats.NewPublisher(wmnats.PublisherConfig{URL: address}, logger)
}

// What waits in a client for longer than natsAckWait is sent again, and on a busy machine again and again. So few may wait.
const natsAckWait, natsInFlight = 10 * time.Second, 4

// natsSubscriberConfig is the setup of docs/transports.md.
func natsSubscriberConfig(address, consumer string) wmnats.SubscriberConfig {
	return wmnats.SubscriberConfig{
		URL: address, QueueGroupPrefix: consumer, AckWaitTimeout: natsAckWait,
		JetStream: wmnats.JetStreamConfig{DurablePrefix: consumer, SubscribeOptions: []nats.SubOpt{nats.ManualAck()}},
	}
}

func natsSubscriber(address, consumer string, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	subscriber, err := wmnats.NewSubscriber(natsSubscriberConfig(address, consumer), logger)
	return router.Parallel(subscriber, natsInFlight), err
}

// prepareNATS makes the stream and the consumer as a deployment step does. A consumer that a subscription makes for itself is
// deleted when it ends.
func prepareNATS(t *testing.T, address, topic, consumer string) {
	js := jetStream(t, address)
	if _, err := js.StreamInfo(topic); err != nil {
		_, err = js.AddStream(&nats.StreamConfig{Name: topic, Subjects: []string{topic}})
		require.NoError(t, err)
	}
	_, err := js.AddConsumer(topic, &nats.ConsumerConfig{
		Durable: consumer, DeliverSubject: "deliver." + topic + "." + consumer, DeliverGroup: consumer,
		AckPolicy: nats.AckExplicitPolicy, AckWait: natsAckWait, MaxAckPending: 2 * natsInFlight, // as many as two processes handle
	})
	require.NoError(t, err)
}

func leftInNATS(t *testing.T, address, topic, consumer string) int {
	connection := natsConnection(t, address)
	defer connection.Close()
	js, err := connection.JetStream()
	require.NoError(t, err)
	info, err := js.ConsumerInfo(topic, consumer)
	require.NoError(t, err)
	return int(info.NumPending) + info.NumAckPending
}

func natsConnection(t *testing.T, address string) *nats.Conn {
	connection, err := nats.Connect(address)
	require.NoError(t, err)
	t.Cleanup(connection.Close)
	return connection
}

func jetStream(t *testing.T, address string) nats.JetStreamContext {
	js, err := natsConnection(t, address).JetStream()
	require.NoError(t, err)
	return js
}
