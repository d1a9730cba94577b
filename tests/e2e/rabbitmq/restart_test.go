//go:build release

package rabbitmq_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A19, C5, C6: under load, RabbitMQ is restarted, killed and blocked by a memory alarm. The consumer and the forwarder
// recover automatically, and each message has exactly one effect.
func TestA19_C6_RabbitMQRestartsUnderLoad(t *testing.T) {
	t.Parallel()

	server := servicetest.PrivateRabbitMQ(t)
	db := fixture.NewPostgres(t)
	queue := fixture.QueueName()
	store := fixture.NewOutbox(db)
	subscriber := fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: queueConfigOf(server.URL), InFlight: 16})
	require.NoError(t, subscriber.SubscribeInitialize(queue))

	publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(server.URL), ConfirmTimeout: 5 * time.Second})
	startRouter(t, db, func(c *router.Config) {
		c.Publisher = publisher
		c.Forwarder = outboxstore.ForwarderConfig{Workers: 32, Poll: 20 * time.Millisecond, MaxPause: time.Second, Lease: 5 * time.Second}
	}, func(r *router.Router) {
		r.AddConsumerHandler("billing", queue, subscriber, func(msg *message.Message) error { return fixture.Effect(msg, "billing") })
	})

	// The load continues throughout the outages.
	pause := 20 * time.Millisecond // between messages
	if fixture.Full() {
		pause = 2 * time.Millisecond
	}

	// It slows down when a step has had enough messages, because a restart takes long on a busy machine.
	var inStep atomic.Int64
	appended := make(chan int)
	loading, stop := context.WithCancel(t.Context())
	defer stop()

	go func() {
		n := 0
		for ; loading.Err() == nil; n++ {
			if _, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: queue, Message: message.NewMessage(fixture.ID(n), []byte("{}"))}); err != nil {
				break
			}

			time.Sleep(pause)
			if inStep.Add(1) > int64(fixture.Size(150, 5000)) {
				time.Sleep(10 * pause)
			}
		}

		appended <- n
	}()

	progress := func() {
		t.Helper()
		inStep.Store(0)
		defer inStep.Store(0)
		before := fixture.Effects(t, db, "billing")
		testutil.EventuallyNoError(t, "more handled messages", func() error {
			return fixture.AtLeast(fixture.Effects(t, db, "billing"), before+51)
		}, testutil.Within(12*fixture.Timeout))
	}

	progress()
	ends := []func() error{server.Stop, server.Kill}
	if fixture.Full() {
		ends = append(ends, server.Stop, server.Kill)
	}

	for _, end := range ends {
		require.NoError(t, end())
		require.NoError(t, server.Start(t.Context()))
		progress()
	}

	alarm(t, server, "0")
	inStep.Store(0)

	testutil.EventuallyNoError(t, "a backlog, which shows that the forwarder is blocked", func() error {
		var waiting int
		require.NoError(t, db.Get(&waiting, `SELECT count(*) FROM outbox_messages WHERE state <> 'forwarded'`))
		return fixture.AtLeast(waiting, 101)
	}, testutil.Within(6*fixture.Timeout))

	alarm(t, server, "0.6")
	progress()
	stop()
	n := <-appended
	settled(t, db, server.URL, queue, "billing", n)
	fixture.RequireForwarded(t, store)
	t.Logf("%d messages: double=0 lost=0", n)
}

func alarm(t *testing.T, server *services.Server, watermark string) {
	t.Helper()
	out, err := server.Ctl(t.Context(), "set_vm_memory_high_watermark", watermark)
	require.NoError(t, err, out)
}
