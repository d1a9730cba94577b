//go:build extended

package amqp_test

import (
	"bytes"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// advisedSubscriber describes the only handler of a strict router.
type advisedSubscriber struct {
	cfg       wmamqp.Config
	watermill bool // use the subscriber of watermill-amqp
	parallel  int
	settings  router.SubscriberConfig
}

// startupLog starts and stops the handler on queue, and returns the log.
func (a advisedSubscriber) startupLog(t *testing.T, queue string) *testlog.Logger {
	log, err := a.start(t, queue)
	require.NoError(t, err)
	return log
}

// start is like startupLog, but returns the error of the startup.
func (a advisedSubscriber) start(t *testing.T, queue string) (*testlog.Logger, error) {
	log := testlog.New()
	r, err := router.New(router.Config{Inbox: inboxstore.New(testdb.New(t).Work), Strict: true}, log)
	require.NoError(t, err)

	var s message.Subscriber
	if a.watermill {
		s, err = wmamqp.NewSubscriber(a.cfg, log)
	} else {
		s, err = rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: a.cfg}, log)
	}
	require.NoError(t, err)

	r.AddConsumerHandler("billing", queue, router.Configure(router.Parallel(s, max(a.parallel, 1)), a.settings), ignore)
	return log, startupError(t, r)
}

func TestA27_NonDurableQueueIsRejectedWithAnInbox(t *testing.T) {
	const event = "event=rabbitmq_queue_not_durable"
	channel := bare(t, queueConfig(t).Connection.AmqpURI)
	for _, theirs := range []bool{false, true} {
		a := advisedSubscriber{cfg: queueConfig(t), watermill: theirs}
		queue := topic()
		declare(t, channel, queue)
		require.NotContains(t, a.startupLog(t, queue).String(), event)

		// RabbitMQ 4.3 denies other non-durable queues
		a.cfg.Queue.Durable = false
		a.cfg.Queue.Exclusive = true
		_, err := a.start(t, topic())
		require.ErrorContains(t, err, "rejects rabbitmq_queue_not_durable")

		cache := a
		cache.settings = router.SubscriberConfig{EnableInbox: router.Off, AcceptWarnings: []string{"inbox_off_for_broker"}}
		log := cache.startupLog(t, topic())
		require.Equal(t, 1, log.Count("error", event), log)

		a.settings.AcceptWarnings = []string{"rabbitmq_queue_not_durable"}
		log = a.startupLog(t, topic())
		require.True(t, log.Has("info", event, "accepted=true"), log)

		a.cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
		require.NotContains(t, a.startupLog(t, queue).String(), event)
	}
}

func TestOrderingKeyWithCompetingConsumersOnlyWarns(t *testing.T) {
	keyed := router.SubscriberConfig{OrderingKey: keyOfID}
	single := amqp.Table{"x-single-active-consumer": true}
	for i, c := range []struct {
		subscriber    advisedSubscriber
		arguments     amqp.Table
		rival, warned bool
	}{
		{advisedSubscriber{settings: keyed, parallel: 4}, nil, true, true},
		{advisedSubscriber{settings: keyed, parallel: 1}, nil, true, true},
		{advisedSubscriber{settings: keyed, parallel: 4}, nil, false, false},
		{advisedSubscriber{settings: keyed, parallel: 4}, single, true, false},
		{advisedSubscriber{parallel: 4}, nil, true, false},
		{advisedSubscriber{watermill: true, settings: keyed, parallel: 2}, nil, false, true},
		{advisedSubscriber{watermill: true, settings: keyed, parallel: 2}, single, false, false},
		{advisedSubscriber{watermill: true, settings: keyed, parallel: 1}, nil, false, false},
		{advisedSubscriber{watermill: true, parallel: 2}, nil, false, false},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			a := c.subscriber
			queue := topic()
			a.cfg = queueConfig(t)
			a.cfg.Queue.Arguments = c.arguments
			channel := bare(t, a.cfg.Connection.AmqpURI)
			_, err := channel.QueueDeclare(queue, true, false, false, false, c.arguments)
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

			if c.rival {
				_, err = channel.Consume(queue, "", false, false, false, false, nil)
				require.NoError(t, err)
			}

			log := a.startupLog(t, queue)
			require.Equal(t, c.warned, log.Has("error", "event=rabbitmq_competing_consumers"), log)
		})
	}
}

// declareSpy calls before ahead of each queue.declare that the client sends.
type declareSpy struct {
	net.Conn
	before func()
}

func (c declareSpy) Write(frames []byte) (int, error) {
	if bytes.Contains(frames, []byte{0, 50, 0, 10, 0, 0}) { // class, method and a reserved field
		c.before()
	}
	return c.Conn.Write(frames)
}

// After a restart, a quorum queue can briefly count the replica's former consumer.
func TestFormerConsumerIsNoCompetitor(t *testing.T) {
	a := advisedSubscriber{cfg: queueConfig(t), parallel: 4, settings: router.SubscriberConfig{OrderingKey: keyOfID}}
	queue := topic()
	channel := bare(t, a.cfg.Connection.AmqpURI)
	declare(t, channel, queue)
	_, err := channel.Consume(queue, "former", false, false, false, false, nil)
	require.NoError(t, err)

	var counts atomic.Int32
	a.cfg.TopologyBuilder = rabbitmq.ExistingTopology{}

	a.cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(t.Context(), network, address)
		return declareSpy{conn, func() {
			if counts.Add(1) == 2 { // only the first count includes the former consumer
				_ = channel.Cancel("former", false)
			}
		}}, err
	}}

	require.NotContains(t, a.startupLog(t, queue).String(), "event=rabbitmq_competing_consumers")
}
