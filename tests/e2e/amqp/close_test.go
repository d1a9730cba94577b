//go:build extended

package amqp_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// D5: Close does not wait for a broker that accepts the connection but never responds.
func TestD5_CloseWhileConnecting(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = mute.Close() })

	cfg := wmamqp.NewDurableQueueConfig("amqp://user:word@" + mute.Addr().String() + "/")
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: time.Hour}, nil)
	require.NoError(t, err)

	accept := func() {
		conn, err := mute.Accept()
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
	}

	ctx, cancel := context.WithCancel(t.Context())
	published := make(chan error, 1)
	go func() { published <- p.Publish("t", message.NewMessageWithContext(ctx, "m", nil)) }()
	accept()

	cancel()
	requireUnavailable(t, testutil.Receive(t, "the result of Publish", published, promptly), rabbitmq.ErrConnection)

	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, nil)
	require.NoError(t, err)

	subscribed := make(chan error, 1)
	go func() {
		_, err := s.Subscribe(t.Context(), "t")
		subscribed <- err
	}()

	accept()

	began := time.Now()
	closed := make(chan error, 2)
	go func() { closed <- p.Close() }()
	go func() { closed <- s.Close() }()
	require.NoError(t, testutil.Receive(t, "the result of the first Close", closed, promptly))

	require.NoError(t, testutil.Receive(t, "the result of the second Close", closed, promptly))
	require.ErrorIs(t, testutil.Receive(t, "the result of Subscribe", subscribed, promptly), rabbitmq.ErrConnection)
	require.Less(t, time.Since(began), 25*time.Second, "a try to connect may take 30 s")
}

// D5: Close returns if the broker freezes after the handshake, even with a long heartbeat interval.
func TestD5_CloseOnAFrozenBroker(t *testing.T) {
	proxy, through := proxytest.NewURL(t, servicetest.AMQPURL(t))
	cfg := wmamqp.NewDurableQueueConfig(through)
	cfg.Connection.AmqpConfig = &amqp.Config{Heartbeat: time.Hour}
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: 2 * time.Second, AllowUnroutable: true}, nil)
	require.NoError(t, err)

	published(t, p, "nowhere")
	proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0})
	closed := make(chan error, 1)
	go func() { closed <- p.Close() }()
	require.NoError(t, testutil.Receive(t, "the result of Close", closed, promptly))
}

// D5: Close respects its timeout with messages in flight in both directions. It does not rely on
// heartbeats to detect a failed broker.
func TestD5_CloseWithinItsTimeout(t *testing.T) {
	const timeout = 2 * time.Second
	server := servicetest.SharedRabbitMQ(t)
	for name, hurt := range map[string]func(t *testing.T, proxy *proxytest.Proxy, p *rabbitmq.Publisher){
		"a broker that is short of memory": func(t *testing.T, _ *proxytest.Proxy, p *rabbitmq.Publisher) {
			alarm(t, server)
			testutil.EventuallyNoError(t, "a blocked connection", func() error {
				// The broker reports the alarm only to connections that publish.
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				return expectError(p.Publish("nowhere", message.NewMessageWithContext(ctx, "m", nil)), rabbitmq.ErrBlocked)
			}, promptly)
		},
		"a broker that is frozen": func(t *testing.T, proxy *proxytest.Proxy, _ *rabbitmq.Publisher) {
			proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0})
		},
		"a network that swallows everything": func(t *testing.T, proxy *proxytest.Proxy, _ *rabbitmq.Publisher) {
			proxy.Hurt(t, "timeout", "upstream", map[string]any{"timeout": 0})
			proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0})
		},
		"a network that is cut": func(_ *testing.T, proxy *proxytest.Proxy, _ *rabbitmq.Publisher) { proxy.Cut() },
	} {
		t.Run(name, func(t *testing.T) {
			proxy, through := proxytest.NewURL(t, server.URL)
			cfg := wmamqp.NewDurableQueueConfig(through)
			channel := bare(t, server.URL)
			queue := topic()
			declare(t, channel, queue)
			p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: timeout}, nil)
			require.NoError(t, err)

			s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, CloseTimeout: timeout}, nil)
			require.NoError(t, err)
			in, err := s.Subscribe(t.Context(), queue)
			require.NoError(t, err)

			for range 3 {
				published(t, p, queue)
			}

			nextDelivery(t, in) // left unacked, as if its handler were still running
			hurt(t, proxy, p)
			lost := make(chan error, 1)
			go func() { lost <- p.Publish(queue, message.NewMessage("m", nil)) }()

			for _, closed := range []func() error{p.Close, s.Close} {
				began := time.Now()
				require.NoError(t, closed())
				took := time.Since(began)
				t.Log(took)
				require.Less(t, took, 10*timeout, "it waits for an answer")
			}

			require.Error(t, testutil.Receive(t, "the result of Publish", lost, promptly))
		})
	}
}

// D5: Close does not wait for a custom Dial function.
func TestD5_CloseWhileTheApplicationDials(t *testing.T) {
	cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
	dialing := make(chan struct{})
	end := make(chan struct{})
	cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(string, string) (net.Conn, error) {
		close(dialing)
		<-end
		return nil, errors.New("planned")
	}}

	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: time.Second}, nil)
	require.NoError(t, err)
	failed := make(chan error, 1)
	go func() { failed <- p.Publish("t", message.NewMessage("m", nil)) }()
	<-dialing

	require.NoError(t, p.Close())
	require.ErrorIs(t, testutil.Receive(t, "the result of Publish", failed, promptly), rabbitmq.ErrConnection)

	close(end)
}

// D5: Close returns if the broker sends heartbeats but ignores requests. The driver's read deadline does not help,
// because each heartbeat extends it.
func TestD5_CloseOnADeafBroker(t *testing.T) {
	for name, connected := range map[string]func(p *rabbitmq.Publisher) error{
		"idle":                 func(p *rabbitmq.Publisher) error { return p.Ping(context.Background()) },
		"with an open channel": func(p *rabbitmq.Publisher) error { return p.Publish("nowhere", message.NewMessage("m", nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			deaf, through := newDeaf(t, servicetest.AMQPURL(t))
			cfg := wmamqp.NewDurableQueueConfig(through)
			log := testlog.New()
			p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: 2 * time.Second, AllowUnroutable: true}, log)
			require.NoError(t, err)
			testutil.EventuallyNoError(t, "the publisher's connection", func() error { return connected(p) }, promptly)

			deaf.Store(true)
			published := make(chan error, 1)
			closed := make(chan error, 1)
			go func() { published <- p.Publish("elsewhere", message.NewMessage("m", nil)) }()
			require.ErrorIs(t, testutil.Receive(t, "the result of Publish", published, promptly), outboxstore.ErrUnavailable)

			go func() { closed <- p.Close() }()
			require.NoError(t, testutil.Receive(t, "the result of Close", closed, promptly))
			require.True(t, log.Has("info", "has not answered in time", "waited=2s"), "%s", log)
		})
	}
}
