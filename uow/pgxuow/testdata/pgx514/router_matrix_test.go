//go:build matrix

package pgx514

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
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
		ended := make(chan error, 1)
		go func() { ended <- r.Run(t.Context()) }()

		select {
		case <-r.Running():
		case err := <-ended:
			require.FailNow(t, "the router did not start", "%v", err)
		}

		await := func(query string) {
			require.Eventually(t, func() bool {
				var found bool
				return db.QueryRow("SELECT EXISTS ("+query+")").Scan(&found) == nil && found
			}, time.Minute, 10*time.Millisecond, query)
		}

		await("SELECT FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'")
		_, err = outbox.AppendOwn(t.Context(), outboxstore.FromMessage("orders", message.NewMessage("order-1", []byte("{}"))))
		require.NoError(t, err)
		await("SELECT FROM " + dialect.Postgres.Names().Inbox)
		require.NoError(t, r.Close())

		require.NoError(t, <-ended)
		require.NotContains(t, log.String(), "notifications_unavailable")
	})
}
