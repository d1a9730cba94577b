package inbox_test

import (
	"context"
	"database/sql"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// OrderPlaced and OrderCharged are the events of the test.
type (
	OrderPlaced  struct{ ID string }
	OrderCharged struct{ ID string }
)

func eventProcessor(t *testing.T, r *router.Router, broker message.Subscriber) *cqrs.EventProcessor {
	processor, err := cqrs.NewEventProcessorWithConfig(r.Router, cqrs.EventProcessorConfig{
		GenerateSubscribeTopic: func(p cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return p.EventName, nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return router.Configure(struct{ message.Subscriber }{broker}, router.SubscriberConfig{}), nil
		},
		Marshaler: cqrs.JSONMarshaler{},
	})
	require.NoError(t, err)

	return processor
}

// A12: Watermill's EventBus and EventProcessor work unchanged on the embedded router. They get the unit of work, inbox,
// outbox, graceful shutdown and startup checks.
func TestA12_CQRSOnTheEmbeddedRouter(t *testing.T) {
	t.Parallel()

	for _, d := range fixture.Databases {
		t.Run(d.Name, func(t *testing.T) {
			db := d.Open(t)
			work := uow.New(uow.SQLX(db), d.Dialect)
			outbox := outboxstore.New(work)
			broker := fixture.Twice{GoChannel: gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)}
			defer broker.Close()

			log := testlog.New()
			r, err := router.New(router.Config{
				UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox, Publisher: broker,
			}, log)
			require.NoError(t, err)

			bus := eventBus(t, outbox.Publisher())
			processor := eventProcessor(t, r, broker)

			var failures atomic.Int32
			begun := make(chan bool)
			finish := make(chan bool)
			require.NoError(t, processor.AddHandlers(
				cqrs.NewEventHandler("billing", func(ctx context.Context, e *OrderPlaced) error {
					if err := record(ctx, "billing", e.ID); err != nil {
						return err
					}

					if err := bus.Publish(ctx, OrderCharged(*e)); err != nil {
						return err
					}

					if failures.Add(1) == 1 {
						return fixture.ErrPlanned // rolls back the charge and the event; the retry writes each once
					}

					return nil
				}),
				cqrs.NewEventHandler("shipping", func(ctx context.Context, e *OrderCharged) error {
					if e.ID == "last" {
						begun <- true
						<-finish
					}
					return record(ctx, "shipping", e.ID)
				}),
			))

			running, err := testutil.Start(t.Context(), r)
			require.NoError(t, err)

			place := func(id string) {
				require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error { return bus.Publish(ctx, OrderPlaced{ID: id}) }, uow.Retry(100)))
			}
			for i := range 20 {
				place(fixture.ID(i))
			}

			testutil.EventuallyEqual(t, "the effects of shipping", 20, func() int {
				return fixture.Effects(t, db, "shipping")
			})

			// A running handler can finish and commit during shutdown.
			place("last")
			<-begun
			closed := make(chan error, 1)
			go func() { closed <- r.Close() }()
			testutil.Eventually(t, "the start of the shutdown", func() bool {
				return log.Has("info", "Closing router")
			}, testutil.Showing(log.String))

			close(finish)
			require.NoError(t, <-closed)
			require.NoError(t, running.Wait())
			require.Equal(t, 21, fixture.Effects(t, db, "billing"))
			require.Equal(t, 21, fixture.Effects(t, db, "shipping"))

			testutil.RequireIdle(t, db)
		})
	}
}

func eventBus(t *testing.T, publisher message.Publisher) *cqrs.EventBus {
	bus, err := cqrs.NewEventBusWithConfig(publisher, cqrs.EventBusConfig{
		GeneratePublishTopic: func(p cqrs.GenerateEventPublishTopicParams) (string, error) { return p.EventName, nil },
		Marshaler:            cqrs.JSONMarshaler{},
	})
	require.NoError(t, err)
	return bus
}

// A14: startup fails if the tables are missing, too old or too new, also if the only handler belongs to a cqrs processor.
func TestA14_MissingTablesFailTheStart(t *testing.T) {
	for _, d := range fixture.Databases {
		t.Run(d.Name, func(t *testing.T) {
			db := d.Open(t)
			_, err := db.Exec(`UPDATE inbox_schema SET version = 0`)
			require.NoError(t, err)

			work := uow.New(uow.SQLX(db), d.Dialect)
			start := func(handlers ...cqrs.EventHandler) error {
				r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work)}, nil)
				require.NoError(t, err)
				require.NoError(t, eventProcessor(t, r, gochannel.NewGoChannel(gochannel.Config{}, nil)).AddHandlers(handlers...))
				return r.Run(t.Context())
			}

			billing := cqrs.NewEventHandler("billing", func(context.Context, *OrderPlaced) error { return nil })
			require.ErrorContains(t, start(billing), "the tables are at version 0")
			require.ErrorContains(t, start(), "the tables are at version 0, but this release requires version 2")

			_, err = db.Exec(`UPDATE inbox_schema SET version = 99`)
			require.NoError(t, err)
			require.ErrorContains(t, start(billing), "the tables are at version 99")

			_, err = db.Exec(`DROP TABLE inbox_schema`)
			require.NoError(t, err)
			require.ErrorContains(t, start(), "the tables do not exist")
			require.ErrorContains(t, start(billing), "the tables do not exist")
		})
	}
}

func record(ctx context.Context, consumer, id string) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, `INSERT INTO effects (consumer, message_id) VALUES ($1, $2)`, consumer, id)
	return err
}
