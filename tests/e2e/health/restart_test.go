//go:build release

package health

import (
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// transports create a subscriber and a publisher. The keys also name their queues and databases.
var transports = map[string]func(t *testing.T, cfg wmamqp.Config) (message.Subscriber, message.Publisher){
	"rabbitmq": func(t *testing.T, cfg wmamqp.Config) (message.Subscriber, message.Publisher) {
		subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, nil)
		require.NoError(t, err)
		publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)
		require.NoError(t, err)
		return subscriber, publisher
	},
	"amqp": func(t *testing.T, cfg wmamqp.Config) (message.Subscriber, message.Publisher) {
		cfg.Publish.ConfirmDelivery = true
		subscriber, err := wmamqp.NewSubscriber(cfg, watermill.NopLogger{})
		require.NoError(t, err)
		publisher, err := wmamqp.NewPublisher(cfg, watermill.NopLogger{})
		require.NoError(t, err)
		return subscriber, publisher
	},
}

// Each subscriber and each publisher has its own router, so that its check alone must detect the
// outage. There is no traffic during the outages.
func TestA25_ReadinessAcrossRestarts(t *testing.T) {
	t.Parallel()

	postgres := servicetest.PrivatePostgres(t)
	broker := servicetest.PrivateRabbitMQ(t)
	cfg := wmamqp.NewDurableQueueConfig(broker.URL)
	cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: 100 * time.Millisecond, BackoffMultiplier: 2, BackoffMaxInterval: time.Second}

	var routers []*router.Router
	var roundTrips []func(id string)
	for name, transport := range transports {
		_, err := open(t, "postgres", postgres.URL).Exec("CREATE DATABASE " + name)
		require.NoError(t, err)
		dsn, err := url.Parse(postgres.URL)
		require.NoError(t, err)

		dsn.Path = name
		db := open(t, "postgres", dsn.String())
		require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
		work := uow.New(uow.SQL(db), dialect.Postgres)
		subscriber, publisher := transport(t, cfg)
		t.Cleanup(func() { require.NoError(t, publisher.Close()) })

		outbox := outboxstore.New(work)
		handled := make(chan string, 10)
		producer, err := router.New(router.Config{Outbox: outbox, Publisher: publisher}, nil)
		require.NoError(t, err)

		consumer, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
		require.NoError(t, err)

		consumer.AddConsumerHandler("billing", name, subscriber, func(msg *message.Message) error {
			handled <- msg.UUID
			return nil
		})

		run(t, consumer)
		run(t, producer)
		routers = append(routers, consumer, producer)

		roundTrips = append(roundTrips, func(id string) {
			// The pool can still hold connections that the restart has closed.
			testutil.EventuallyNoError(t, "a successful append", func() error {
				_, err := outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: name, Message: message.NewMessage(id, []byte("{}"))})
				return err
			}, patiently)

			// A restart can interrupt the previous message's commit.
			for testutil.Receive(t, "the handled message", handled, patiently) != id {
			}
		})
	}

	var watching sync.WaitGroup
	defer watching.Wait()

	finished := make(chan struct{})
	defer close(finished)

	for _, r := range routers {
		watching.Go(func() {
			for assert.NoError(t, r.Live()) {
				select {
				case <-finished:
					return
				case <-time.After(10 * time.Millisecond):
				}
			}
		})
	}

	restart := func(server *services.Server, cause string) {
		require.NoError(t, server.Stop())
		for _, r := range routers {
			awaitNotReady(t, r, cause)
		}

		require.NoError(t, server.Start(t.Context()))
		for _, r := range routers {
			awaitReady(t, r)
		}

		for _, roundTrip := range roundTrips {
			roundTrip("after " + server.Name())
		}
	}

	restart(postgres, "the database is unavailable")
	restart(broker, "a broker is unavailable")
}
