package amqp_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

func parseURL(t *testing.T, address string) *url.URL {
	u, err := url.Parse(address)
	require.NoError(t, err)
	return u
}

func TestC5_FailoverToTheNextNode(t *testing.T) {
	direct := servicetest.AMQPURL(t)
	queue := topic()
	declare(t, bare(t, direct), queue)
	dead, deadURL := proxytest.NewURL(t, direct)
	first, firstURL := proxytest.NewURL(t, direct)
	_, secondURL := proxytest.NewURL(t, direct)
	dead.Cut()
	cfg := wmamqp.NewDurableQueueConfig(deadURL + ", " + firstURL + ", " + secondURL)
	log := testlog.New()
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })

	in, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}).Subscribe(t.Context(), queue)
	require.NoError(t, err)
	require.NoError(t, p.Ping(t.Context()), "one call tries every node")
	require.True(t, log.Has("info", "rabbitmq_node_skipped", parseURL(t, deadURL).Redacted()), "%s", log)

	first.Cut()
	published(t, p, queue)
	nextDelivery(t, in).Ack()
	require.True(t, log.Has("info", "rabbitmq_connected", parseURL(t, secondURL).Redacted()), "%s", log)
	require.Equal(t, 1, log.Count("info", "rabbitmq_node_skipped", parseURL(t, deadURL).Redacted()), "the round starts after the lost node: %s", log)
	require.NotContains(t, log.String(), parseURL(t, direct).User.String())
}

// The test runs on a simulated clock, so its times are exact.
func TestC6_RoundOfDeadAndFrozenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		dials := make(chan string, 4)
		cfg := wmamqp.NewDurableQueueConfig("amqp://shop:secret@dead:1,frozen:2,dead:3,dead:4/")
		cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(_, address string) (net.Conn, error) {
			dials <- fmt.Sprint(address, " after ", time.Since(start))
			if strings.HasPrefix(address, "dead") {
				return nil, net.ErrClosed
			}
			conn, _ := net.Pipe() // the other end never reads
			return conn, nil
		}}

		err := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish("t", message.NewMessage("m", nil))
		requireUnavailable(t, err, rabbitmq.ErrConnection)
		require.Equal(t, 10*time.Second, time.Since(start))

		for _, want := range []string{"dead:1 after 0s", "frozen:2 after 0s", "dead:3 after 1s", "dead:4 after 1s"} {
			require.Equal(t, want, <-dials)
		}

		require.ErrorContains(t, err, "amqp://shop:xxxxx@frozen:2/: no response within 10s")
		require.ErrorContains(t, err, "amqp://shop:xxxxx@dead:4/: "+net.ErrClosed.Error())
		require.NotContains(t, err.Error(), "secret")
	})
}

func TestC6_FrozenNodeIsSkipped(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = frozen.Close() })
	u := parseURL(t, servicetest.AMQPURL(t))
	cfg := wmamqp.NewDurableQueueConfig(fmt.Sprintf("amqp://%s@%s,%s%s?connection_timeout=3600000", u.User, frozen.Addr(), u.Host, u.Path))
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, AllowUnroutable: true})
	require.NoError(t, p.Publish("nowhere", message.NewMessage("m", nil)))
}

func TestTLSServerNameFollowsTheNode(t *testing.T) {
	u := parseURL(t, servicetest.AMQPURL(t))
	a := testutil.NewCertificate(t, "a")
	b := testutil.NewCertificate(t, "b")
	client := testutil.NewCertificate(t, "shop")

	proxyOfB := testutil.TLSProxy(t, u.Host, b, client)
	connect := func(hosts string, config *tls.Config) error {
		cfg := wmamqp.NewDurableQueueConfig(fmt.Sprintf("amqps://%s@%s%s", u.User, hosts, u.Path))
		cfg.Connection.TLSConfig = config
		cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, _ string) (net.Conn, error) { return net.Dial(network, proxyOfB) }}
		return newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Ping(t.Context())
	}

	config := &tls.Config{RootCAs: testutil.CertPool(a, b), Certificates: []tls.Certificate{client.Certificate}}
	require.NoError(t, connect("a:1,b:1", config))
	require.Empty(t, config.ServerName, "the caller's configuration is not modified")

	err := connect("a:1,c:1", config)
	require.ErrorContains(t, err, "valid for b, not a")
	require.ErrorContains(t, err, "valid for b, not c")
	require.ErrorIs(t, connect("a:1,b:1", &tls.Config{RootCAs: config.RootCAs}), rabbitmq.ErrConnection, "no client certificate")

	config.ServerName = "b"
	require.NoError(t, connect("a:1,c:1", config), "an explicit name applies to every node")
}
