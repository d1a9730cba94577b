//go:build extended

package amqp_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func TestB15_FailingMessageReachesTheDeadLetterExchange(t *testing.T) {
	for name, c := range map[string]struct {
		id     string
		hidden bool // the subscriber does not know of the exchange, as if a policy had set it
		runs   int
	}{
		"key":    {id: "a0", runs: 3},
		"no key": {id: "0", hidden: true, runs: 3},
		"policy": {id: "a0", hidden: true, runs: 3 + 2 + 1}, // the broker counts one delivery per round
	} {
		t.Run(name, func(t *testing.T) {
			dead := topic()
			q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(2), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
			declare(t, q.channel, dead)

			if c.hidden {
				q.cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
				q.cfg.Queue.Arguments = nil
				q.cfg.DeliveryLimit = 2
			}

			q.noInbox = true
			_, in := q.subscribe()
			q.publish(c.id)

			for range c.runs {
				q.expect(in, c.id).Nack()
			}

			awaitReady(t, q.channel, dead, 1)
			q.publish("a1")
			q.expect(in, "a1").Ack()
		})
	}
}

func TestB15_FailingMessageIsStoredNearTheLimit(t *testing.T) {
	q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(2)})
	_, in := q.subscribe()
	q.publish("a0", "a1")
	q.expect(in, "a0").Nack()
	again := q.expect(in, "a0")
	require.True(t, delivery.BrokerInfoIn(again.Context()).NearDeliveryLimit)
	again.Ack()
	q.expect(in, "a1").Ack()
}

// A standby does not scan the queue when it takes over. If the fresh message ran first, it could
// crash the process before the others are stored.
func TestB15_RescuesPrecedeLaterMessages(t *testing.T) {
	q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(2), "x-single-active-consumer": true})
	ids := series("a", 8)
	active, first := q.subscribe()
	_, in := q.subscribe()
	q.publish(append(ids, "b0")...)
	running := q.expect(first, "a0")
	q.awaitReady(1)
	active.GiveBack(running)
	require.NoError(t, active.Close())

	for _, id := range ids {
		msg := q.expect(in, id)
		require.True(t, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
		if id == "a1" {
			q.awaitReady(0) // the broker has sent b0
		}
		msg.Ack()
	}

	q.expect(in, "b0").Ack()
}

// The key's first message never finishes, while each interruption counts a delivery for all of them.
func TestB15_InterruptionsDoNotExhaustTheDefaultLimit(t *testing.T) {
	for _, interruption := range []string{"restart", "reconnect", "pause"} {
		t.Run(interruption, func(t *testing.T) {
			q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum"})
			ids := series("a", 8)
			proxy := q.useProxy()
			q.publish(ids...)

			s, in := q.subscribe()
			var msg *message.Message
			for round := 0; ; round++ {
				msg = q.expect(in, "a0")
				if delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit {
					break
				}

				require.Less(t, round, 20)
				q.awaitReady(0)

				switch interruption {
				case "restart":
					s.GiveBack(msg)
					require.NoError(t, s.Close())
					q.awaitReady(len(ids))
					s, in = q.subscribe()
				case "reconnect":
					proxy.Cut()
					q.awaitReady(len(ids))
					s.GiveBack(msg)
					proxy.Restore(t)
				case "pause":
					q.paused.Store(true)
					s.GiveBack(msg)
					q.awaitReady(len(ids))
					q.paused.Store(false)
				}
			}

			msg.Ack()
			for _, id := range ids[1:] {
				q.expect(in, id).Ack()
			}
		})
	}
}

// Another consumer may have taken over, so a message of the lost channel must not start.
func TestB15_WaitingMessagesDoNotStartAfterALostChannel(t *testing.T) {
	q := newKeyedQueue(t, nil)
	proxy := q.useProxy()
	s, in := q.subscribe()
	q.publish("a0", "a1", "b0")
	running := []*message.Message{nextDelivery(t, in), nextDelivery(t, in)} // b0 shows that a1 is in its lane
	proxy.Cut()

	q.awaitReady(3)
	testutil.Eventually(t, "a failing Ping", func() bool {
		return s.Ping(t.Context()) != nil
	}, promptly, testutil.Every(time.Millisecond))

	_, err := q.channel.QueuePurge(q.name, false)
	require.NoError(t, err)
	proxy.Restore(t)
	q.publish("a2")
	q.awaitReady(0)

	for _, msg := range running {
		msg.Ack()
	}

	q.expect(in, "a2").Ack()
}

func TestB15_CompetingConsumerResumesAfterAReconnect(t *testing.T) {
	q := newKeyedQueue(t, nil)
	direct := q.cfg.Connection.AmqpURI
	proxy := q.useProxy()
	s, _ := q.subscribe()
	q.cfg.Connection.AmqpURI = direct
	q.subscribe()
	q.subscribe()

	consumers := func() int {
		queue, err := q.channel.QueueDeclarePassive(q.name, true, false, false, false, nil)
		require.NoError(t, err)
		return queue.Consumers
	}

	proxy.Cut()
	testutil.EventuallyEqual(t, "the loss of a consumer", 2, consumers, promptly)

	proxy.Restore(t)
	testutil.EventuallyEqual(t, "the return of the consumer", 3, consumers, promptly)
	testutil.EventuallyNoError(t, "a successful Ping", func() error { return s.Ping(t.Context()) }, promptly)
}
