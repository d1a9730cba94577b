package amqp_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// hold delays the broker's responses until proxy.Heal is called.
func hold(t *testing.T, proxy *proxytest.Proxy) {
	proxy.Hurt(t, "latency", "downstream", map[string]any{"latency": 600_000})
}

// tapped is a publisher that records the bytes that it sends.
type tapped struct {
	*rabbitmq.Publisher
	mu    sync.Mutex
	sent  bytes.Buffer
	reads sync.Mutex // lock it to delay the broker's responses
}

func newTapped(t *testing.T, cfg rabbitmq.PublisherConfig) *tapped {
	p := &tapped{}
	cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return tap{conn, p}, err
	}}
	p.Publisher = newPublisher(t, cfg)
	return p
}

type tap struct {
	net.Conn
	of *tapped
}

func (c tap) Read(data []byte) (int, error) {
	n, err := c.Conn.Read(data)
	c.of.reads.Lock()
	defer c.of.reads.Unlock()
	return n, err
}

func (c tap) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.sent.Write(data[:n])
	return n, err
}

// underWay starts publishing messages and returns once the first is sent. The broker's responses must be delayed.
func (p *tapped) underWay(t *testing.T, ctx context.Context, to, id string, more ...*message.Message) (result chan error) {
	result = make(chan error, 1)
	mark := []byte(watermill.NewULID())
	all := append([]*message.Message{message.NewMessageWithContext(ctx, id, mark)}, more...)
	go func() { result <- p.Publish(to, all...) }()

	testutil.Eventually(t, fmt.Sprintf("%q on the wire", mark), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return bytes.Contains(p.sent.Bytes(), mark)
	}, promptly, testutil.Every(time.Millisecond))

	require.Empty(t, result, "the answer was held back")
	return result
}

// unawaited is like underWay, but then cancels the Publish call.
func (p *tapped) unawaited(t *testing.T, to, id string) {
	ctx, cancel := context.WithCancel(t.Context())
	result := p.underWay(t, ctx, to, id)
	cancel()
	requireUnavailable(t, testutil.Receive(t, "the result of Publish", result, promptly), rabbitmq.ErrUnconfirmed)
}

// C6, C5: late returns for canceled Publish calls do not block other calls, and do not make an
// unroutable message look published.
func TestC6_LateReturnsHurtNobody(t *testing.T) {
	proxy, through := proxytest.NewURL(t, servicetest.AMQPURL(t))
	p := newTapped(t, rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(through), MaxInFlight: 1})
	requireRejected(t, p.Publish("nowhere", message.NewMessage("first", nil)), rabbitmq.ErrUnroutable)

	hold(t, proxy)
	for i := range 3 {
		p.unawaited(t, "nowhere", fmt.Sprint("late", i))
	}

	proxy.Heal()
	for i := range 3 {
		requireRejected(t, p.Publish("nowhere", message.NewMessage(fmt.Sprint("after", i), nil)), rabbitmq.ErrUnroutable)
	}
}

// C6: a message that makes the broker close the connection does not count as an outage. If it did, each retry would
// pause all other messages.
func TestC6_MessageThatEndsTheConnection(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)

	cfg.Marshaler = wmamqp.DefaultMarshaler{PostprocessPublishing: func(p amqp.Publishing) amqp.Publishing {
		if string(p.Body) == "bad" {
			p.Headers["x"] = math.NaN()
		}
		return p
	}}

	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	published(t, p, name)
	err := p.Publish(name, message.NewMessage("bad", []byte("bad")))
	require.ErrorIs(t, err, rabbitmq.ErrConnection)
	require.NotErrorIs(t, err, outboxstore.ErrUnavailable)
	require.NotErrorIs(t, err, outboxstore.ErrRejected, "the broker may be at fault")

	published(t, p, name)
}

// C6: a valid message is not blamed for an invalid message whose Publish call was canceled.
func TestC6_AbandonedGuiltyMessage(t *testing.T) {
	url := servicetest.AMQPURL(t)
	proxy, through := proxytest.NewURL(t, url)
	channel := bare(t, url)
	name := topic()
	declare(t, channel, name)
	cfg := wmamqp.NewDurableQueueConfig(through)
	cfg.Marshaler = forging{rabbitmq.Marshaler{}}
	p := newTapped(t, rabbitmq.PublisherConfig{Config: cfg})
	require.NoError(t, p.Publish(name, message.NewMessage("first", nil)))
	hold(t, proxy)
	p.unawaited(t, name, "forged")
	other := p.underWay(t, t.Context(), name, "other")

	proxy.Heal()
	requireUnavailable(t, testutil.Receive(t, "the result of the other message", other, promptly), rabbitmq.ErrConnection)
	require.NoError(t, p.Publish(name, message.NewMessage("other", nil)))
}

// C6: a permission error for one routing key of a topic exchange does not reject messages with other keys.
func TestC6_TopicPermissionIsOfTheRoutingKey(t *testing.T) {
	server := servicetest.SharedRabbitMQ(t)
	url := addUser(t, server, "writer")
	ctl(t, server, "set_permissions", "writer", ".*", ".*", ".*")
	ctl(t, server, "set_topic_permissions", "writer", "amq.topic", "^good", ".*")
	channel := bare(t, server.URL)
	name := topic()
	declare(t, channel, name)
	require.NoError(t, channel.QueueBind(name, "#", "amq.topic", false, nil))
	proxy, through := proxytest.NewURL(t, url)
	cfg := wmamqp.NewDurablePubSubConfig(through, nil)
	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
	cfg.Exchange.GenerateName = func(string) string { return "amq.topic" }
	cfg.Publish.GenerateRoutingKey = func(topic string) string { return topic }
	p := newTapped(t, rabbitmq.PublisherConfig{Config: cfg})
	require.NoError(t, p.Publish("good", message.NewMessage("first", nil)))
	hold(t, proxy)
	bad := p.underWay(t, t.Context(), "bad", "m")
	good := p.underWay(t, t.Context(), "good", "m")

	proxy.Heal()
	requireRejected(t, testutil.Receive(t, "the result of the bad message", bad, promptly), rabbitmq.ErrRefused)
	requireUnavailable(t, testutil.Receive(t, "the result of the good message", good, promptly), rabbitmq.ErrConnection)
}

// C6: even under constant load, the publisher finds a bad message that the broker's error does not identify.
func TestC6_GuiltyIsFoundUnderLoad(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	cfg.Marshaler = forging{rabbitmq.Marshaler{}}
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})

	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var sent, rejected atomic.Int64
	for i := range 32 {
		all.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				switch err := p.Publish(name, message.NewMessage(fmt.Sprint(i, "-", n), nil)); {
				case err == nil:
					sent.Add(1)
				case errors.Is(err, outboxstore.ErrRejected):
					rejected.Add(1)
				}
			}
		})
	}

	var err error
	for range 5 {
		if err = p.Publish(name, message.NewMessage("forged", nil)); errors.Is(err, outboxstore.ErrRejected) {
			break
		}
		before := sent.Load() // retry after many other messages, as the forwarder would
		testutil.EventuallyNoError(t, "many other messages", func() error {
			if got := sent.Load(); got < before+501 {
				return fmt.Errorf("got %d, want at least %d", got, before+501)
			}
			return nil
		}, promptly, testutil.Every(time.Millisecond))
	}

	cancel()
	all.Wait()
	requireRejected(t, err, rabbitmq.ErrRefused)
	require.Zero(t, rejected.Load())
}

// C6, D5: Publish and Close do not wait for a heartbeat timeout on a frozen broker, even while opening a channel or
// declaring an exchange.
func TestC6_FrozenBroker(t *testing.T) {
	proxy, through := proxytest.NewURL(t, servicetest.AMQPURL(t))
	cfg := wmamqp.NewDurablePubSubConfig(through, nil)
	cfg.Connection.AmqpConfig = &amqp.Config{Heartbeat: time.Hour}
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: time.Second, AllowUnroutable: true}, nil)
	require.NoError(t, err)

	exchange := topic()
	channel := bare(t, servicetest.AMQPURL(t))
	t.Cleanup(func() { _ = channel.ExchangeDelete(exchange, false, false) })

	published(t, p, exchange)
	proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0})
	result := make(chan error, 2)
	go func() { result <- p.Publish(topic(), message.NewMessage("m", nil)) }()
	requireUnavailable(t, testutil.Receive(t, "the result of Publish", result, promptly), rabbitmq.ErrConnection)

	go func() { result <- p.Close() }()
	require.NoError(t, testutil.Receive(t, "the result of Close", result, promptly))
}

// D6: errors reveal no part of a password, even if the password makes the URI unparsable.
func TestD6_PasswordsThatAreNotEscaped(t *testing.T) {
	for _, special := range []string{"#", "/", "?", "%zz", " "} {
		cfg := wmamqp.NewDurableQueueConfig("amqp://user:sec" + special + "ret@127.0.0.1:1/")
		_, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)
		require.ErrorContains(t, err, "percent-encode")
		require.NotContains(t, err.Error(), "sec")
		require.NotContains(t, err.Error(), "%zz")
	}
}
