//go:build extended

package cli_test

import (
	"net"
	"net/http"
	"sync"
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// unavailableBroker returns the settings for a RabbitMQ address that closes every connection.
func unavailableBroker(t *testing.T) wmamqp.Config {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_ = conn.Close()
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		accepting.Wait()
	})

	return wmamqp.NewDurableQueueConfig("amqp://" + listener.Addr().String())
}

// A14: a broker outage fails the startup of a router that subscribes, but not of one that only publishes.
func TestA14_StartupDuringABrokerOutage(t *testing.T) {
	t.Parallel()

	t.Run("publishes", func(t *testing.T) {
		publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: unavailableBroker(t)}, nil)
		require.NoError(t, err)
		defer publisher.Close()
		db := fixture.OpenSQLite(t)
		outbox := outboxstore.New(uow.New(uow.SQLX(db), dialect.SQLite))
		r, err := router.New(router.Config{Outbox: outbox, Publisher: publisher}, nil)
		require.NoError(t, err)

		stop := testutil.Run(t, r)
		defer stop()
		_, err = outbox.AppendOwn(t.Context(), fixture.Entry("order", 1))
		require.NoError(t, err)

		fixture.RequireRows(t, db, "outbox_messages WHERE finished_at IS NULL", 1)
		require.HTTPSuccess(t, r.HealthHandler().ServeHTTP, http.MethodGet, "/livez", nil)
	})

	t.Run("subscribes", func(t *testing.T) {
		subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: unavailableBroker(t)}, nil)
		require.NoError(t, err)
		inbox := inboxstore.New(uow.New(uow.SQLX(fixture.OpenSQLite(t)), dialect.SQLite))
		r, err := router.New(router.Config{Inbox: inbox}, nil)
		require.NoError(t, err)
		r.AddConsumerHandler("billing", "orders", subscriber, func(*message.Message) error { return nil })

		require.ErrorContains(t, failedStartup(t.Context(), r), "subscribe to topic")

		require.HTTPError(t, r.HealthHandler().ServeHTTP, http.MethodGet, "/livez", nil)
	})
}
