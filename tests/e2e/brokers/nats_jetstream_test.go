//go:build release

package brokers

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmjetstream "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/jetstream"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// The subscriber of package jetstream cancels a message's context at AckWaitTimeout, as that of
// package nats does.
func TestB6_JetStreamHandlerThatOutlastsTheAckTimeoutIsCounted(t *testing.T) {
	t.Parallel()

	b := startNATS(t)
	connection := natsConnection(t, b.address)
	s := newService(t, "nats", b, time.Second, 1)
	s.group = "watermill__" + s.topic // the subscriber's default name for its pull consumer
	_, err := jetStream(t, s.address).AddConsumer(s.topic, &nats.ConsumerConfig{Durable: s.group, AckPolicy: nats.AckExplicitPolicy, AckWait: s.ackTimeout})
	require.NoError(t, err)

	s.subscriber = func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
		return guardNATS(logger, func(logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return wmjetstream.NewSubscriber(wmjetstream.SubscriberConfig{
				Conn: connection, Logger: logger, AckWaitTimeout: s.ackTimeout, ResourceInitializer: wmjetstream.ExistingConsumer(nil, ""),
			})
		})
	}

	s.config.Retry = router.Retry{MaxAttempts: 2, Pauses: []time.Duration{}}
	s.before = func(msg *message.Message) error {
		<-msg.Context().Done()
		return msg.Context().Err()
	}

	s.start()
	s.stage("", "slow")
	s.await("a dead message or too many runs", func() bool { return s.stored(`state = 'dead'`) == 1 || s.runsOf("slow") > 2 })
	require.Equal(t, 2, s.runsOf("slow"))

	s.awaitCount("an empty broker", 0, func() int { return s.left(t, s.subscription) })
}
