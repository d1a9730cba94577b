// Package rabbitmq_test tests services on RabbitMQ, with restarts, lost connections and dead letters.
package rabbitmq_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/jmoiron/sqlx"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// depth returns the number of ready messages in a queue.
func depth(t *testing.T, channel *amqp.Channel, queue string) int {
	q, err := channel.QueueDeclarePassive(queue, true, false, false, false, nil)
	require.NoError(t, err)
	return q.Messages
}

func amqpPublisher(t *testing.T, cfg rabbitmq.PublisherConfig) *rabbitmq.Publisher {
	p, err := rabbitmq.NewPublisher(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return p
}

// startRouter runs a router on db until stop is called or the test ends.
func startRouter(t *testing.T, db *sqlx.DB, change func(*router.Config), add func(*router.Router)) (stop func()) {
	t.Helper()

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	cfg := router.Config{UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outboxstore.New(work)}
	if change != nil {
		change(&cfg)
	}

	r, err := router.New(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	add(r)

	return testutil.Run(t, r)
}

// settled waits until a consumer has n effects and its queue is empty. It checks that each message
// had exactly one effect.
func settled(t *testing.T, db *sqlx.DB, url, queue, consumer string, n int) {
	t.Helper()
	channel := fixture.AMQPChannel(t, url)
	fixture.AwaitEffects(t, db, consumer, n)
	testutil.EventuallyEqual(t, "an empty queue", 0, func() int {
		return depth(t, channel, queue)
	}, testutil.Within(12*fixture.Timeout))
	fixture.RequireEffects(t, db, consumer, n)
}

func queueConfigOf(url string) wmamqp.Config { return wmamqp.NewDurableQueueConfig(url) }
