//go:build extended

package inbox_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D4: a message never needs two connections at the same time. The producer, inbox, outbox, forwarder and consumers
// share a single connection.
func TestD4_PoolOfOneRunsTheWholePath(t *testing.T) {
	t.Parallel()

	const messages = 100
	for _, d := range fixture.Databases {
		t.Run(d.Name, func(t *testing.T) {
			db := d.Open(t)
			db.SetMaxOpenConns(1)
			work := uow.New(uow.SQLX(db), d.Dialect)
			outbox := outboxstore.New(work)
			broker := fixture.Twice{GoChannel: gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)}
			defer broker.Close()

			r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox, Publisher: broker}, nil)
			require.NoError(t, err)
			source := struct{ message.Subscriber }{broker}
			r.AddHandler("first", "in", source, "middle", nil, func(msg *message.Message) ([]*message.Message, error) {
				return []*message.Message{msg}, fixture.Effect(msg, "first")
			})
			r.AddConsumerHandler("second", "middle", source, func(msg *message.Message) error { return fixture.Effect(msg, "second") })
			stop := testutil.Run(t, r)

			for i := range messages {
				require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
					return outbox.Publisher().Publish("in", fixture.Delivery(ctx, i))
				}))
			}

			fixture.AwaitEffects(t, db, "second", messages)
			stop()
			fixture.RequireOnce(t, db, "first", messages)
			fixture.RequireOnce(t, db, "second", messages)
		})
	}
}
