//go:build extended

package rabbitmq_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// carrier is an HTTP service that handlers call. It responds with 503 while away is set.
type carrier struct {
	*httptest.Server
	away            atomic.Bool
	refused, served atomic.Int64
}

func newCarrier(t *testing.T) *carrier {
	c := &carrier{}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if c.away.Load() {
			c.refused.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		c.served.Add(1)
	}))

	t.Cleanup(c.Close)
	return c
}

func (c *carrier) ship(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL, nil)
	if err != nil {
		return err
	}

	answer, err := c.Client().Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()

	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("the carrier answers %s", answer.Status)
	}

	return nil
}

// B6: during an outage of a downstream service, messages that do not need it are still handled. The
// others are handled after it recovers, with one successful call each, and none becomes dead. The
// test covers every mode and kind of transport.
func TestB6_OutageOfAServiceThatHandlersCall(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	rate := 10
	outage := 4 * time.Second

	pauses := []time.Duration(nil)
	for i := range 9 { // few enough that retries without backoff would run out during the outage
		pauses = append(pauses, 200*time.Millisecond<<i)
	}

	if fixture.Full() {
		rate = 50
		outage = 5 * time.Minute
		pauses = nil
	}

	var all sync.WaitGroup
	defer all.Wait()

	for _, transport := range []string{"RabbitMQ", "inbox", "partition"} {
		for _, mode := range []string{"transactional", "leased", "batch"} {
			o := &outageOf{transport: transport, mode: mode, consumer: transport + " " + mode, carrier: newCarrier(t), pauses: pauses, queue: fixture.QueueName()}
			all.Go(func() { o.run(t, rate, outage) })
		}
	}
}

type outageOf struct {
	transport, mode, consumer, queue string
	carrier                          *carrier
	pauses                           []time.Duration
	db                               *sqlx.DB
}

func (o *outageOf) run(t *testing.T, rate int, outage time.Duration) {
	o.db = fixture.NewPostgres(t)
	work := uow.New(uow.SQLX(o.db), dialect.Postgres)
	store := inboxstore.New(work)
	subscriber, send := o.open(t, store)
	o.carrier.away.Store(true)

	stop := startRouter(t, o.db, func(c *router.Config) {
		c.Outbox = outboxstore.New(work)
		c.UnitOfWork = work
		c.Inbox = store
		c.Retry = router.Retry{Tries: 1, Pauses: o.pauses, Aside: router.On}
	}, func(r *router.Router) { o.add(r, subscriber) })
	defer stop()

	sent := 0
	for end := time.Now().Add(outage); time.Now().Before(end); sent += 2 {
		send(fixture.ID(sent))
		send(fixture.ID(sent + 1))
		time.Sleep(2 * time.Second / time.Duration(rate)) // paces the load
	}

	fixture.AwaitEffects(t, o.db, o.consumer, sent/2) // the half that does not need the unavailable service
	assert.Zero(t, o.carrier.served.Load())
	assert.Positive(t, o.carrier.refused.Load())

	o.carrier.away.Store(false)
	fixture.AwaitEffects(t, o.db, o.consumer, sent)
	stop()
	fixture.RequireEffects(t, o.db, o.consumer, sent)
	assert.EqualValues(t, sent/2, o.carrier.served.Load(), "%s: one call for each message", o.consumer)

	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	assert.Empty(t, dead, o.consumer)

	waiting, err := store.Stored(t.Context(), o.consumer)
	require.NoError(t, err)
	assert.Zero(t, waiting, o.consumer)
}

// open returns a subscriber and a function that sends a message to it.
func (o *outageOf) open(t *testing.T, store *inboxstore.Store) (message.Subscriber, func(id string)) {
	switch o.transport {
	case "RabbitMQ":
		cfg := queueConfigOf(servicetest.AMQPURL(t))
		publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
		return fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}), func(id string) {
			assert.NoError(t, publisher.Publish(o.queue, message.NewMessage(id, []byte("{}"))))
		}

	case "inbox":
		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: o.consumer})
		require.NoError(t, err)

		return subscriber, func(id string) {
			_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{
				Consumer: o.consumer, Message: message.NewMessage(id, []byte("{}")),
			})
			assert.NoError(t, err)
		}
	}

	p := fake.NewPartition()
	return p, p.Send
}

// needsCarrier reports whether msg needs the carrier, which is true for half of the messages.
func needsCarrier(msg *message.Message) bool { return msg.UUID[len(msg.UUID)-1]%2 == 0 }

func (o *outageOf) add(r *router.Router, subscriber message.Subscriber) {
	handle := func(msg *message.Message) error {
		if needsCarrier(msg) {
			if err := o.carrier.ship(msg.Context()); err != nil {
				return err
			}
		}

		if o.mode == "leased" {
			_, err := o.db.ExecContext(msg.Context(), `INSERT INTO effects (consumer, message_id) VALUES ($1, $2)`, o.consumer, msg.UUID)
			return err
		}

		return fixture.Effect(msg, o.consumer)
	}

	switch o.mode {
	case "batch":
		r.AddBatchHandler(o.consumer, o.queue, subscriber, router.BatchConfig{}, func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
			for i, msg := range messages {
				if err := handle(msg); err != nil {
					return nil, middleware.BatchError{i: err}
				}
			}
			return nil, nil
		})

	case "leased":
		r.AddConsumerHandler(o.consumer, o.queue, router.Configure(subscriber, router.SubscriberConfig{Mode: router.Leased}), handle)
	default:
		r.AddConsumerHandler(o.consumer, o.queue, subscriber, handle)
	}
}
