//go:build matrix

package pgx514

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestStrictRouterListensAndHandlesAMessage(t *testing.T) {
	eachConstructor(t, func(t *testing.T, open openFunc) {
		dsn := servicetest.PostgresDSN(t)
		db := openDB(t, dsn, pgx.ConnectOptions2{})
		require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
		work := uow.New(open(t, dsn, pgx.ConnectOptions2{}), dialect.Postgres)
		broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
		outbox := outboxstore.New(work)
		log := testlog.New()
		r, err := router.New(router.Config{Strict: true, Inbox: inboxstore.New(work), EnableInbox: router.On, Outbox: outbox, Publisher: broker}, log)
		require.NoError(t, err)

		r.AddNoPublisherHandler("billing", "orders", broker, func(*message.Message) error { return nil })
		stop := testutil.Run(t, r)

		await := func(query string) {
			testutil.EventuallyNoError(t, "a row of "+query, func() error {
				var found bool
				err := db.QueryRow("SELECT EXISTS (" + query + ")").Scan(&found)
				if err == nil && !found {
					return errors.New("the result is empty")
				}
				return err
			})
		}

		await("SELECT FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'")
		_, err = outbox.AppendOwn(t.Context(), outboxstore.FromMessage("orders", message.NewMessage("order-1", []byte("{}"))))
		require.NoError(t, err)
		await("SELECT FROM " + dialect.Postgres.Names().Inbox)

		stop()
		require.NotContains(t, log.String(), "notifications_unavailable")
	})
}
