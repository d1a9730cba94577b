package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

func TestC6_CredentialsAreFetchedForEachConnection(t *testing.T) {
	direct := servicetest.AMQPURL(t)
	queue := topic()
	declare(t, bare(t, direct), queue)
	proxy, through := proxytest.NewURL(t, direct)
	u := parseURL(t, through)

	valid, _ := u.User.Password()
	user := u.User.Username()
	var calls atomic.Int32
	credentials := func(context.Context) (string, string, error) {
		calls.Add(1)
		return user, valid, nil
	}

	cfg := wmamqp.NewDurableQueueConfig("amqp://outdated:outdated@" + u.Host + u.Path)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, Credentials: credentials})
	in, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, Credentials: credentials}).Subscribe(t.Context(), queue)
	require.NoError(t, err)
	require.NoError(t, p.Ping(t.Context()))

	require.NoError(t, p.Ping(t.Context()))
	require.EqualValues(t, 2, calls.Load())

	proxy.Cut()
	proxy.Restore(t)
	published(t, p, queue)
	nextDelivery(t, in).Ack()
	require.GreaterOrEqual(t, calls.Load(), int32(4))
}

// rotatingLogin returns a Credentials function whose result is always valid. The result changes when
// rotated is set, because the empty user name stands for the user in the URL.
func rotatingLogin(t *testing.T, url string, rotated *atomic.Bool) func(context.Context) (string, string, error) {
	user := parseURL(t, url).User
	password, _ := user.Password()
	return func(context.Context) (string, string, error) {
		if rotated.Load() {
			return user.Username(), password, nil
		}
		return "", password, nil
	}
}

func TestC6_DeniedPublisherReconnectsOnlyWithNewCredentials(t *testing.T) {
	url := servicetest.AMQPURL(t)
	internal := topic()
	log := testlog.New()
	channel := bare(t, url)
	require.NoError(t, channel.ExchangeDeclare(internal, "fanout", true, false, true, false, nil)) // denies publishing
	t.Cleanup(func() { _ = channel.ExchangeDelete(internal, false, false) })

	cfg := wmamqp.NewDurablePubSubConfig(url, nil)
	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}

	var rotated, sealed atomic.Bool
	login := rotatingLogin(t, url, &rotated)
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, Credentials: func(ctx context.Context) (string, string, error) {
		if sealed.Load() {
			return "", "", errors.New("the secret store is sealed")
		}
		return login(ctx)
	}}, log)
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close()) }()

	publish := func() error { return p.Publish(internal, message.NewMessage("m", nil)) }

	denied := publish()
	require.ErrorIs(t, denied, rabbitmq.ErrRefused)
	require.NotErrorIs(t, denied, outboxstore.ErrRejected, "the token may have expired")

	sealed.Store(true)
	err = publish()
	require.ErrorIs(t, err, outboxstore.ErrBusy)
	require.ErrorContains(t, err, "is sealed")

	require.NoError(t, p.Ping(t.Context()), "the connection is still open")
	require.False(t, log.Has("info", "rabbitmq_access_denied"))

	sealed.Store(false)
	rotated.Store(true)
	require.ErrorIs(t, publish(), outboxstore.ErrBusy)
	require.True(t, log.Has("info", "rabbitmq_access_denied"))

	testutil.EventuallyNoError(t, "the denial of the new credentials too", func() error {
		err := publish()
		if errors.Is(err, outboxstore.ErrBusy) {
			return err
		}
		return expectError(err, rabbitmq.ErrRefused)
	})
}

func TestC6_DeniedSubscriberWaitsForNewCredentials(t *testing.T) {
	url := servicetest.AMQPURL(t)
	queue := topic()
	log := testlog.New()
	var rotated, denied atomic.Bool
	var denials atomic.Int32
	cfg := wmamqp.NewDurablePubSubConfig(url, wmamqp.GenerateQueueNameTopicName)
	cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: 10 * time.Millisecond, BackoffMaxInterval: 10 * time.Millisecond, BackoffMultiplier: 1}

	cfg.Exchange.GenerateName = func(string) string {
		if denied.Load() {
			denials.Add(1)
			return "amq.reserved" // the broker denies declarations with this prefix
		}
		return "amq.fanout"
	}

	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, Credentials: rotatingLogin(t, url, &rotated)}, log)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()

	_, err = s.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	denied.Store(true)
	_, err = bare(t, url).QueueDelete(queue, false, false, false)
	require.NoError(t, err)
	testutil.EventuallyNoError(t, "the denied declarations", func() error {
		if got := denials.Load(); got < 4 {
			return fmt.Errorf("got %d, want at least 4", got)
		}
		return nil
	})
	require.True(t, log.Has("error", "rabbitmq_consume_failed"))
	require.False(t, log.Has("info", "rabbitmq_access_denied"))

	rotated.Store(true)
	testutil.Eventually(t, "the event rabbitmq_access_denied", func() bool {
		return log.Has("info", "rabbitmq_access_denied")
	}, testutil.Showing(log.String))
}

func TestC6_FailingCredentialsAreAnOutage(t *testing.T) {
	sealed := errors.New("the secret store is sealed")
	for want, fail := range map[string]func(release <-chan struct{}) error{
		"is sealed":         func(<-chan struct{}) error { return backoff.Permanent(outboxstore.Rejected(sealed)) },
		"panic: planned":    func(<-chan struct{}) error { panic("planned") },
		"deadline exceeded": func(release <-chan struct{}) error { <-release; return nil }, // ignores its context
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
			cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(string, string) (net.Conn, error) { return nil, errors.New("dialed") }}
			p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, Credentials: func(context.Context) (string, string, error) {
				return "shop", "hunter", fail(t.Context().Done())
			}})

			err := p.Publish("t", message.NewMessage("m", nil))
			requireUnavailable(t, err, rabbitmq.ErrConnection)
			require.ErrorContains(t, err, want)
			require.Equal(t, want == "is sealed", errors.Is(err, sealed))
			require.NotErrorAs(t, err, new(*backoff.PermanentError))
			require.NotContains(t, err.Error(), "hunter")
		})
	}
}

func TestD5_CloseCancelsCredentials(t *testing.T) {
	called := make(chan struct{})
	canceled := make(chan error, 1)
	s := newSubscriber(t, rabbitmq.SubscriberConfig{
		Config: wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/"),
		Credentials: func(ctx context.Context) (string, string, error) {
			close(called)
			<-ctx.Done()
			canceled <- ctx.Err()
			return "", "", ctx.Err()
		},
	})

	failed := make(chan error, 1)
	go func() { failed <- s.SubscribeInitialize("t") }()
	<-called
	require.NoError(t, s.Close())
	require.ErrorIs(t, testutil.Receive(t, "the cancellation of Credentials", canceled, promptly), context.Canceled)
	require.ErrorIs(t, testutil.Receive(t, "the result of SubscribeInitialize", failed, promptly), rabbitmq.ErrConnection)
}

func TestA14_CredentialsConflictWithSASL(t *testing.T) {
	cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
	cfg.Connection.AmqpConfig = &amqp.Config{SASL: []amqp.Authentication{&amqp.ExternalAuth{}}}
	credentials := func(context.Context) (string, string, error) { return "", "", nil }
	_, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, Credentials: credentials}, nil)
	require.ErrorContains(t, err, "set only one of them")
	_, err = rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, Credentials: credentials}, nil)
	require.ErrorContains(t, err, "set only one of them")
}
