package postgres_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A24: a service starts with a backlog, and each handler run needs a second connection.
func TestA24_BacklogOnEveryPostgresDriver(t *testing.T) {
	t.Parallel()

	const messages = 40
	for _, way := range []fixture.Driver{fixture.PgxNative, fixture.PgxStdlib, fixture.PQPrepared} {
		t.Run(way.Name, func(t *testing.T) {
			dsn := servicetest.PostgresDSN(t)
			db := fixture.OpenPostgres(t, dsn)
			c := way.Open(t, dsn, 4)
			broker := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
			defer broker.Close()

			for i := range messages {
				require.NoError(t, broker.Publish("in", fixture.Delivery(t.Context(), i)))
			}

			r, err := router.New(router.Config{Inbox: inboxstore.New(c.Work), EnableInbox: router.On}, nil)
			require.NoError(t, err)
			defer r.Close()

			for consumer, batch := range map[string]int{"separate": 1, "shared": 5} {
				source := router.Configure(broker, router.SubscriberConfig{Batch: batch})
				r.AddConsumerHandler(consumer, "in", source, func(msg *message.Message) error {
					return c.Work.Do(uow.Detach(msg.Context()), func(ctx context.Context) error {
						return c.Effect(ctx, consumer, msg.UUID)
					})
				})
			}

			stop := testutil.Run(t, r)
			fixture.AwaitEffects(t, db, "separate", messages)
			fixture.AwaitEffects(t, db, "shared", messages)
			stop()
		})
	}
}
