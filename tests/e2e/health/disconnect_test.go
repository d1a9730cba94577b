//go:build extended

package health

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// These tests force rare interleavings of the shutdown in TestA20_NoRequeueOnNackDiscardsNothingAtShutdown.

// A20: two goroutines close the connection at once. Neither may let a nack through before it is closed.
func TestA20_ConcurrentDisconnectsDiscardNothing(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		handlers int
		late     bool // the router receives the message after it has canceled the subscription
	}{
		"handlers share a subscriber":     {handlers: 2},
		"message arrives during shutdown": {handlers: 1, late: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			q := newDiscardingQueue(t)
			closing, beginClosing := context.WithCancel(t.Context())
			defer beginClosing()

			q.cfg.Connection.AmqpConfig = &amqp.Config{Dial: func(network, address string) (net.Conn, error) {
				conn, err := (&net.Dialer{}).DialContext(context.Background(), network, address)
				return slowClosingConn{conn, beginClosing}, err
			}}

			canceled, noteCanceled := context.WithCancel(t.Context())
			defer noteCanceled()

			arrived := make(chan struct{}, 100) // the broker can redeliver after a reconnect
			if c.late {
				q.onDelivery(func() { arrived <- struct{}{}; <-canceled.Done() })
			}

			subscriber := newReconnectingSubscriber(t, q.cfg)

			// The handlers are in their transactions together, which SQLite does not allow.
			work := uow.New(uow.SQLX(fixture.NewPostgres(t)), dialect.Postgres)

			// Without an inbox, as without a database, the router cannot store an interrupted message.
			r, err := router.New(router.Config{
				Inbox:          inboxstore.New(work),
				EnableInbox:    router.Off,
				CloseTimeout:   2 * time.Second,
				AcceptWarnings: []string{"database_can_lose_messages"},
			}, watermill.NopLogger{})
			require.NoError(t, err)

			for i := range c.handlers {
				source := fake.BeforeSubscribe(subscriber, func(ctx context.Context) { context.AfterFunc(ctx, noteCanceled) })
				r.AddConsumerHandler("billing"+strconv.Itoa(i), q.name, source, func(msg *message.Message) error {
					arrived <- struct{}{}
					<-msg.Context().Done()
					if i == 0 { // another handler, or the router itself, disconnects first
						<-closing.Done()
					}
					return msg.Context().Err()
				})
			}

			running, err := testutil.Start(context.Background(), r)
			require.NoError(t, err)
			q.publish(t, c.handlers)

			for range c.handlers {
				testutil.Receive(t, "a handler's start", arrived, patiently)
			}

			require.NoError(t, r.Close())
			_ = running.Wait()
			q.requireReady(t, c.handlers)
		})
	}
}

// slowClosingConn delays CloseDeadline after it has marked the connection as closing, and before it tells the broker.
type slowClosingConn struct {
	net.Conn
	onClosing func()
}

func (c slowClosingConn) SetDeadline(deadline time.Time) error {
	if !deadline.IsZero() {
		c.onClosing()
		time.Sleep(300 * time.Millisecond)
	}
	return c.Conn.SetDeadline(deadline)
}

// A20: watermill-amqp reconnects after the router has closed its connection. Its select statements can
// prefer a delivery to the canceled context, and its Close nacks that delivery.
func TestA20_DeliveryAfterAReconnectIsNotDiscardedByClose(t *testing.T) {
	t.Parallel()

	q := newDiscardingQueue(t)
	q.publish(t, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	consuming, redelivered := context.WithCancel(t.Context())
	defer redelivered()

	closing := make(chan struct{})
	var deliveries atomic.Int64
	q.onDelivery(func() {
		if deliveries.Add(1) == 1 {
			cancel()
			return
		}
		redelivered()
		<-closing
	})

	subscriber := newReconnectingSubscriber(t, q.cfg)
	keepsConsuming := fake.WithContext(subscriber, func(context.Context) context.Context { return consuming })
	slow := fake.AfterSubscribe(keepsConsuming, func(canceled context.Context) { <-canceled.Done() })
	releaseDelivery := sync.OnceFunc(func() { time.AfterFunc(100*time.Millisecond, func() { close(closing) }) })
	source := fake.WithClose(slow, func() error {
		releaseDelivery()
		return subscriber.Close()
	})

	// The logger delays the shutdown, as a running handler or a forwarder would.
	logger := infoHook{hook: func(line string) {
		if line == "All messages processed" {
			select {
			case <-consuming.Done():
			case <-time.After(wait):
			}
		}
	}}

	r, err := router.New(router.Config{Inbox: inboxstore.New(testdb.New(t).Work), CloseTimeout: 8 * time.Second}, logger)
	require.NoError(t, err)
	r.AddConsumerHandler("billing", q.name, source, func(*message.Message) error { return nil })

	require.NoError(t, r.Run(ctx))
	require.Greater(t, deliveries.Load(), int64(1), "the subscriber did not consume again")
	q.requireReady(t, 1)
}

// discardingQueue is a queue whose subscribers have NoRequeueOnNack.
type discardingQueue struct {
	name    string
	cfg     wmamqp.Config
	channel *amqp.Channel
}

func newDiscardingQueue(t *testing.T) *discardingQueue {
	q := &discardingQueue{name: "discard_" + watermill.NewULID(), cfg: wmamqp.NewDurableQueueConfig(servicetest.AMQPURL(t))}
	q.cfg.Consume.NoRequeueOnNack = true
	conn, err := amqp.Dial(q.cfg.Connection.AmqpURI)
	require.NoError(t, err)

	q.channel, err = conn.Channel()
	require.NoError(t, err)

	t.Cleanup(func() {
		_, err := q.channel.QueueDelete(q.name, false, false, false)
		require.NoError(t, errors.Join(err, conn.Close()))
	})

	_, err = q.channel.QueueDeclare(q.name, true, false, false, false, nil)
	require.NoError(t, err)
	return q
}

func (q *discardingQueue) publish(t *testing.T, count int) {
	for i := range count {
		publishing, err := wmamqp.DefaultMarshaler{}.Marshal(message.NewMessage(strconv.Itoa(i), []byte("payment")))
		require.NoError(t, err)
		require.NoError(t, q.channel.PublishWithContext(t.Context(), "", q.name, false, false, publishing))
	}
}

// onDelivery makes subscribers call hook before they pass on a message.
func (q *discardingQueue) onDelivery(hook func()) { q.cfg.Marshaler = hookedMarshaler{hook: hook} }

func (q *discardingQueue) requireReady(t *testing.T, want int) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		state, err := q.channel.QueueDeclarePassive(q.name, true, false, false, false, nil)
		assert.NoError(c, err)
		assert.Equal(c, want, state.Messages)
	}, 20*time.Second, 20*time.Millisecond)
}

type hookedMarshaler struct {
	wmamqp.DefaultMarshaler
	hook func()
}

func (m hookedMarshaler) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	if len(d.Body) > 0 { // a closing channel yields empty deliveries
		m.hook()
	}
	return m.DefaultMarshaler.Unmarshal(d)
}

type infoHook struct {
	watermill.NopLogger
	hook func(line string)
}

func (l infoHook) Info(line string, _ watermill.LogFields) { l.hook(line) }
