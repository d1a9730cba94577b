package retries_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

func (a *app) consume(topic string, subscriber message.Subscriber) {
	r := a.newRouter()
	r.AddConsumerHandler("billing", topic, router.Configure(subscriber, a.sub), a.handler)
	a.run(r)
}

func TestB14_FailingHookWithRabbitMQ(t *testing.T) {
	testutil.Extended(t) // the matrix runs the other tests without RabbitMQ

	for _, inFlight := range []int{1, 16} {
		t.Run(fmt.Sprint(inFlight), func(t *testing.T) {
			onEngines(t, func(t *testing.T, a *app) {
				cfg := wmamqp.NewDurableQueueConfig(servicetest.AMQPURL(t))
				queue := "hook_" + watermill.NewULID()
				subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, InFlight: inFlight}, a.log)
				require.NoError(t, err)

				publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, a.log)
				require.NoError(t, err)
				defer func() { require.NoError(t, publisher.Close()) }()

				h := a.addHook()
				h.down.Store(true)
				a.cfg.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}}
				a.sub.OrderingKey = nil
				a.down.Store(true)
				a.consume(queue, subscriber)
				require.NoError(t, publisher.Publish(queue, msg("a"), msg("b"), withPayload("", "c")))

				a.await("failures of the hook", func() bool { return h.calls.Load() >= 3 })
				require.Empty(t, a.dead())

				h.down.Store(false)
				testutil.EventuallyEqual(t, "the dead messages", 3, func() int { return len(a.dead()) }, beforeDeadline)
				require.Empty(t, a.finish())
				require.ElementsMatch(t, []string{"a", "b", "c"}, h.commits.all())
				require.Zero(t, a.hookFailures())
			}, "postgres")
		})
	}
}

// The subscriber holds one of the two connections.
func TestB14_AttemptAndHookWithWatermillSQL(t *testing.T) {
	servicetest.NeedsPostgres(t, 13, "watermill-sql")
	t.Parallel()

	t.Run("postgres", func(t *testing.T) {
		a := suite.SQL(t, databases.Open(t, "postgres", premigrated.IsolatedPostgresDSN(t)))
		pool := a.db.DB
		pool.SetMaxOpenConns(2)
		schema := wmsql.DefaultPostgreSQLSchema{}
		topic := strings.ToLower(watermill.NewULID())
		publisher, err := wmsql.NewPublisher(pool, wmsql.PublisherConfig{SchemaAdapter: schema, AutoInitializeSchema: true}, nil)
		require.NoError(t, err)
		require.NoError(t, publisher.Publish(topic, withPayload("a", "1"), withPayload("b", "2"), withPayload("aborts", "3")))

		subscriber, err := wmsql.NewSubscriber(pool, wmsql.SubscriberConfig{
			InitializeSchema: true, PollInterval: 10 * time.Millisecond, ResendInterval: time.Millisecond,
			SchemaAdapter: schema, OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{},
		}, nil)
		require.NoError(t, err)

		seen := a.recordAttempts()
		h := &hook{}

		fail := a.handler
		a.handler = func(m *message.Message) error {
			if m.UUID != "aborts" {
				return fail(m)
			}
			return withTx(func(tx *sql.Tx) error { _, _ = tx.Exec("SELECT 1/0"); return nil })(m.Context(), inbox.Dead{})
		}

		a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
			attempt, err := middleware.Attempt(ctx)
			h.down.Store(err != nil || attempt == 2)
			return h.run(ctx, dead)
		}

		a.cfg.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}}
		a.sub = router.SubscriberConfig{Joiner: wmsqluow.Joiner}
		a.consume(topic, subscriber)
		a.await("the hooks", func() bool { return len(h.commits.all()) >= 2 && len(a.dead()) == 3 })

		a.stop()
		require.ElementsMatch(t, strings.Fields("a1 a2 a3 b1 b2 b3"), seen.all())
		require.ElementsMatch(t, []string{"1", "2"}, h.commits.all(), "a handler that returned nil gets no hook")
	})
}
