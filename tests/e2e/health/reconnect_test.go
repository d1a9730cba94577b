package health

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// newReconnectingSubscriber returns a subscriber of watermill-amqp that the router must close.
//
// Its Close neither stops nor waits for a reconnect, and the router waits for one only briefly. The
// cleanup therefore waits until the subscriber cannot reconnect, and closes its last connection.
func newReconnectingSubscriber(t *testing.T, cfg wmamqp.Config) *wmamqp.Subscriber {
	log := testlog.New()
	subscriber, err := wmamqp.NewSubscriber(cfg, log)
	require.NoError(t, err)

	t.Cleanup(func() {
		testutil.Eventually(t, "the router to close the subscriber", subscriber.Closed, patiently, testutil.Showing(log.String))
		testutil.Eventually(t, "the end of the subscriber's reconnect loop", func() bool {
			return log.Has("debug", "Stopping handleConnectionClose")
		}, patiently, testutil.Showing(log.String))
		_ = subscriber.Connection().Close() // usually closed already
	})

	return subscriber
}

// D5: at a canceled startup, the router closes the connection of a subscriber that cannot requeue.
// watermill-amqp then reconnects, here so slowly that the subscriber is closed first.
func TestD5_ConnectionThatTheShutdownProvokesIsClosed(t *testing.T) {
	t.Parallel()

	cfg := wmamqp.NewNonDurableQueueConfig(servicetest.AMQPURL(t))
	cfg.Consume.NoRequeueOnNack = true
	cfg.Queue.Exclusive = true

	var dials atomic.Int32
	redialing := make(chan struct{})
	proceed := make(chan struct{})
	cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		if dials.Add(1) == 2 {
			close(redialing)
			<-proceed
		}
		return (&net.Dialer{}).DialContext(context.Background(), network, address)
	}}

	subscriber := newReconnectingSubscriber(t, cfg)
	first := subscriber.Connection()

	r, err := router.New(router.Config{
		Inbox:          inboxstore.New(testdb.New(t).Work),
		CloseTimeout:   4 * wait,
		AcceptWarnings: []string{"rabbitmq_queue_not_durable"},
	}, nil)
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	// Subscribe cancels the startup, and Close waits until the reconnect has begun.
	interrupted := fake.AfterSubscribe(subscriber, func(context.Context) { cancel() })
	source := fake.WithClose(interrupted, func() error {
		<-redialing
		return subscriber.Close()
	})

	r.AddConsumerHandler("billing", "reconnect_"+watermill.NewULID(), source, func(*message.Message) error { return nil })
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	testutil.Eventually(t, "the router to close the subscriber", subscriber.Closed, patiently, testutil.Every(time.Millisecond))

	close(proceed)

	require.NoError(t, testutil.Receive(t, "the router's end", ended, patiently))
	require.NotSame(t, first, subscriber.Connection(), "Run returned while the subscriber was reconnecting")
	assert.True(t, subscriber.Connection().IsClosed() || dials.Load() > 2, "the new connection is still open")
}
