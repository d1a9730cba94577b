package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// keyOfID returns the letters of an ID such as "a1".
func keyOfID(msg *message.Message) string { return strings.TrimRight(msg.UUID, "0123456789") }

// keyedQueue is a queue whose subscriptions order by keyOfID.
type keyedQueue struct {
	*testing.T
	cfg     rabbitmq.SubscriberConfig
	channel *amqp.Channel
	name    string
	paused  atomic.Bool
	noInbox bool
	logger  watermill.LoggerAdapter
}

func newKeyedQueue(t *testing.T, arguments amqp.Table) *keyedQueue {
	testutil.Extended(t)
	t.Parallel()

	q := &keyedQueue{T: t, cfg: rabbitmq.SubscriberConfig{Config: queueConfig(t), InFlight: 2}, name: topic(), logger: watermill.NopLogger{}}
	q.channel = bare(t, q.cfg.Connection.AmqpURI)
	q.cfg.Queue.Arguments = arguments
	_, err := q.channel.QueueDeclare(q.name, true, false, false, false, arguments)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = q.channel.QueueDelete(q.name, false, false, false) })

	require.NoError(t, q.channel.Confirm(false))
	return q
}

// useProxy makes later subscriptions connect through a proxy, and reconnect quickly.
func (q *keyedQueue) useProxy() (proxy *proxytest.Proxy) {
	proxy, q.cfg.Connection.AmqpURI = proxytest.NewURL(q, q.cfg.Connection.AmqpURI)
	q.cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: 20 * time.Millisecond, BackoffMaxInterval: 20 * time.Millisecond, BackoffMultiplier: 1}
	return proxy
}

func (q *keyedQueue) publish(ids ...string) {
	var confirms []*amqp.DeferredConfirmation
	for _, id := range ids {
		c, err := q.channel.PublishWithDeferredConfirm("", q.name, true, false, amqp.Publishing{MessageId: id, Body: []byte(id)})
		require.NoError(q, err)
		confirms = append(confirms, c)
	}

	for _, c := range confirms {
		require.True(q, c.Wait())
	}
}

func (q *keyedQueue) subscribe() (*rabbitmq.Subscriber, <-chan *message.Message) {
	s, err := rabbitmq.NewSubscriber(q.cfg, q.logger)
	require.NoError(q, err)
	q.Cleanup(func() { require.NoError(q, s.Close()) })

	in, err := s.Subscribe(broker.WithHandshake(q.Context(), &broker.Handshake{
		OnDecoder:    func(broker.Decoder) bool { return false },
		OnKeyOrder:   func() broker.KeyFunc { return keyOfID },
		OnSuspension: func() func() bool { return q.paused.Load },
		OnRescue: func() *broker.Rescue {
			return &broker.Rescue{CanStore: func(context.Context) bool { return !q.noInbox }, EndScan: func() {}}
		},
	}), q.name)
	require.NoError(q, err)

	return s, in
}

func (q *keyedQueue) expect(in <-chan *message.Message, id string) *message.Message {
	q.Helper()
	msg := testutil.Receive(q, "the delivery of "+id, in, promptly)
	require.Equal(q, id, msg.UUID)
	return msg
}

func (q *keyedQueue) awaitReady(n int) {
	q.Helper()
	awaitReady(q, q.channel, q.name, n)
}

func series(key string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(key, i))
	}
	return ids
}

func TestB15_KeyWaitsWithoutUsingASlot(t *testing.T) {
	q := newKeyedQueue(t, nil)
	_, in := q.subscribe()
	q.publish("a0", "a1", "a2")
	first := q.expect(in, "a0")
	q.publish("b0")
	q.expect(in, "b0").Ack()

	first.Payload[0] = 'x'
	first.Metadata["changed"] = "yes"
	first.Nack()
	again := q.expect(in, "a0")
	require.Equal(t, "a0", string(again.Payload))
	require.NotContains(t, again.Metadata, "changed")
	require.True(t, rabbitmq.Redelivered(again))
	again.Ack()
	q.expect(in, "a1").Ack()
	q.expect(in, "a2").Ack()

	q.publish("1", "2") // messages without a key run concurrently
	for _, msg := range []*message.Message{nextDelivery(t, in), nextDelivery(t, in)} {
		msg.Ack()
	}

	q.publish(series("c", 20)...)
	held := q.expect(in, "c0")
	q.awaitReady(20 - 4*q.cfg.InFlight) // the rest of the backlog stays in the broker
	held.Ack()
}

func TestB15_RejectedMessageReleasesItsKey(t *testing.T) {
	q := newKeyedQueue(t, nil)
	q.cfg.Consume.NoRequeueOnNack = true
	q.publish("a0", "a1")
	s, in := q.subscribe()
	s.GiveBack(q.expect(in, "a0"))
	q.expect(in, "a0").Nack()
	q.expect(in, "a1").Ack()
}

// The standby consumer continues in order after a shutdown, and both do after a pause.
func TestB15_HandoverKeepsTheOrder(t *testing.T) {
	for name, arguments := range map[string]amqp.Table{
		"classic":        {"x-queue-type": "classic"},
		"quorum":         {"x-queue-type": "quorum"},
		"limited quorum": {"x-queue-type": "quorum", "x-delivery-limit": int64(1000)},
	} {
		t.Run(name, func(t *testing.T) {
			arguments["x-single-active-consumer"] = true
			q := newKeyedQueue(t, arguments)
			ids := series("a", 20)
			q.publish(ids...)

			active, in := q.subscribe()
			for i := range 3 {
				standby, next := q.subscribe()
				q.expect(in, ids[i]).Ack()
				active.GiveBack(q.expect(in, ids[i+1]))
				require.NoError(t, active.Close())
				active = standby
				in = next
			}

			running := q.expect(in, ids[3])
			q.paused.Store(true)
			active.GiveBack(running)

			go func() { // the router gives back messages during the pause
				for msg := range in {
					active.GiveBack(msg)
				}
			}()

			q.awaitReady(len(ids) - 3)
			require.NoError(t, active.Close())
			_, resumed := q.subscribe()
			q.paused.Store(false)

			for _, id := range ids[3:] {
				q.expect(resumed, id).Ack()
			}
		})
	}
}

func TestB15_RedeliveryWaitsForTheRunningHandler(t *testing.T) {
	q := newKeyedQueue(t, nil)
	proxy := q.useProxy()
	q.publish("a0", "a1")
	_, in := q.subscribe()
	slow := q.expect(in, "a0")
	proxy.Cut()
	q.awaitReady(2)
	proxy.Restore(t)
	q.publish("b0")
	q.expect(in, "b0").Ack()
	slow.Ack()
	q.expect(in, "a0").Ack()
	q.expect(in, "a1").Ack()
}

// halfOpen is a connection whose Close does not reach the broker.
type halfOpen struct{ net.Conn }

func (c halfOpen) Close() error { return c.SetDeadline(time.Now()) }

func TestB15_ReconnectWaitsForTheFormerConsumer(t *testing.T) {
	q := newKeyedQueue(t, nil)
	var first atomic.Pointer[halfOpen]
	var dials atomic.Int32
	q.cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(t.Context(), network, address)
		dials.Add(1)
		if err == nil && first.CompareAndSwap(nil, &halfOpen{conn}) {
			return first.Load(), nil
		}
		return conn, err
	}}

	q.cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: 20 * time.Millisecond, BackoffMaxInterval: 20 * time.Millisecond, BackoffMultiplier: 1}
	ids := series("a", 12)
	q.publish(ids...)
	s, in := q.subscribe()
	running := q.expect(in, "a0")

	testutil.EventuallyNoError(t, "a new connection", func() error {
		_ = first.Load().Close() // repeated, because the driver extends the deadline
		if dials.Load() <= 1 {
			return errors.New("the subscriber has not dialed again")
		}
		return s.Ping(t.Context()) // the subscription is ready while it waits
	}, promptly, testutil.Every(5*time.Millisecond))

	running.Nack()
	require.Equal(t, len(ids)-4*q.cfg.InFlight, ready(t, q.channel, q.name))
	require.NoError(t, first.Load().Conn.Close())

	for _, id := range ids {
		q.expect(in, id).Ack()
	}
}

// Another lost channel could exhaust the delivery limit, so the waiting messages are still stored.
func TestB15_RescueContinuesAfterALostChannel(t *testing.T) {
	q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(2)})
	proxy := q.useProxy()
	s, in := q.subscribe()
	q.publish("a0", "a1", "b0")
	first := []*message.Message{nextDelivery(t, in), nextDelivery(t, in)}
	proxy.Cut()
	q.awaitReady(3)
	proxy.Restore(t)

	for _, msg := range first {
		s.GiveBack(msg)
	}

	rescued := []*message.Message{nextDelivery(t, in), nextDelivery(t, in)}
	proxy.Cut()
	q.awaitReady(3)

	for _, msg := range rescued {
		require.True(t, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
		msg.Ack()
	}

	q.expect(in, "a1").Ack()
}

// a1 is nearer to the delivery limit than a0, and must not be stored first.
func TestB15_RescueKeepsTheOrder(t *testing.T) {
	q := newKeyedQueue(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(4)})
	q.publish("a0", "a1", "a2")

	url := q.cfg.Connection.AmqpURI
	take := func() *amqp.Channel {
		channel := bare(t, url)
		_, found, err := channel.Get(q.name, false)
		require.NoError(t, err)
		require.True(t, found)
		return channel
	}

	first := take()
	crash(t, url, q.name, 1)
	second := take()
	require.NoError(t, first.Close())
	q.awaitReady(2)
	require.NoError(t, second.Close())
	q.awaitReady(3)

	_, in := q.subscribe()
	for _, id := range []string{"a0", "a1", "a2"} {
		msg := q.expect(in, id)
		require.Equal(t, id != "a2", delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit, id)
		msg.Ack()
	}
}
