//go:build matrix

package brokers

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// ackTimeout is short, so that the faults outlast it several times.
const ackTimeout = 3 * time.Second

// The scenarios of a transport run one after another, because they share its private broker.
func TestA5_A19_C6_TransportsSurviveFaults(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		b := transports[name].startPrivate(t)
		if b.setAckTimeout != nil {
			b.setAckTimeout(ackTimeout)
		}

		for _, scenario := range []struct {
			name string
			run  func(*service, broker)
		}{{"database outage", databaseOutage}, {"slow handler", slowHandler}, {"broker outage", brokerOutage}} {
			t.Run(scenario.name, func(t *testing.T) {
				s := newService(t, name, b, ackTimeout, 4)
				scenario.run(s, b)
				s.finish()
			})
		}
	})
}

// databaseOutage disconnects two replicas from their database while they receive messages.
func databaseOutage(s *service, _ broker) {
	proxy, dsn := proxytest.NewURL(s.t, s.dsn)
	s.dsn = dsn
	s.config.Retry = router.Retry{Tries: 1, MaxAttempts: 1} // a single counted failure would make a message dead
	s.start()
	s.start()
	s.stage("", numbered("before", 20)...)
	s.awaitHandled(20)

	proxy.Cut()
	s.publish(numbered("during", 20)...)
	s.stage("", numbered("staged", 20)...)
	s.await("a delivery during the outage", func() bool {
		return s.log.Has("error", "database_unavailable") || s.log.Has("error", "ordering_key_lookup_failed")
	})
	time.Sleep(4 * ackTimeout)
	proxy.Restore(s.t)
}

// slowHandler lets one handler run outlast the ack timeout and ignore its context. A second replica
// starts meanwhile, which causes a rebalance on Kafka.
func slowHandler(s *service, b broker) {
	s.before = func(msg *message.Message) error {
		if msg.UUID == "slow" && s.runsOf("slow") == 1 {
			time.Sleep(3 * ackTimeout)
		}
		return nil
	}

	s.start()
	s.stage("", append([]string{"slow"}, numbered("before", 20)...)...)
	s.await("the slow handler", func() bool { return s.runsOf("slow") > 0 })
	s.start()
	s.stage("", numbered("after", 20)...)

	if b.setAckTimeout != nil {
		s.await("RabbitMQ's consumer timeout", func() bool {
			return s.log.Has("error", "PRECONDITION_FAILED") || s.log.Has("error", "channel/connection is not open")
		})
	}
}

// brokerOutage stops the broker while two replicas publish and handle messages. They must resume
// without a restart.
func brokerOutage(s *service, b broker) {
	outage := 4 * ackTimeout
	if s.name == "nats" {
		outage = 140 * time.Second // by default, the client gives up after 60 attempts, two seconds apart
	}

	if s.name == "rabbitmq" || s.name == "amqp" {
		// RabbitMQ 4.2.5 cannot recover a quorum queue that was declared just before a SIGKILL. It
		// logs "name_not_registered", and the queue stops answering.
		time.Sleep(10 * time.Second)
	}

	s.forwarder.MinRetry = 100 * time.Millisecond
	s.forwarder.MaxRetry = time.Second

	s.before = func(*message.Message) error {
		time.Sleep(50 * time.Millisecond) // keeps messages in flight when the broker stops
		return nil
	}

	s.start()
	s.start()
	s.stage("", numbered("before", 60)...)
	s.awaitHandled(5)

	b.stop()
	s.stage("", numbered("during", 20)...)

	time.Sleep(outage)
	assert.Empty(s.t, s.handled("during"))

	b.restart()
	restarted := time.Now()
	s.awaitHandled(s.staged)
	s.t.Logf("all messages were handled %s after the restart", time.Since(restarted).Round(time.Second/10))
}

// publish sends messages directly to the broker, as another service would.
func (s *service) publish(ids ...string) {
	publisher, err := s.publisher(s.address, quiet)
	require.NoError(s.t, err)
	for _, id := range ids {
		require.NoError(s.t, publisher.Publish(s.topic, message.NewMessage(id, payload(id))))
	}
	require.NoError(s.t, publisher.Close())
	s.staged += len(ids)
}

func TestA20_TransportsSurviveCleanStops(t *testing.T) {
	t.Parallel()
	onTransports(t, cleanStops)
}

func TestB11_C7_TransportsKeepTheOrderAfterAFailure(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		var cfg router.SubscriberConfig
		if name == "nats" || name == "redis" || name == "amqp" { // as in docs/transports.md
			cfg.Ordered = router.On
		}
		t.Run("without OrderingKey", func(t *testing.T) { orderAfterAFailure(t, name, cfg) })
		t.Run("with OrderingKey", func(t *testing.T) {
			orderAfterAFailure(t, name, router.SubscriberConfig{OrderingKey: func(*message.Message) string { return "order" }})
		})
	}, "amqp", "kafka", "kafka_native", "nats", "rabbitmq", "redis", "sql")

	// These setups include an OrderingKey. The other cloud setups have no order.
	onTransports(t, func(t *testing.T, name string) { orderAfterAFailure(t, name, router.SubscriberConfig{}) }, "sqs_fifo", "pubsub_ordered")
}
