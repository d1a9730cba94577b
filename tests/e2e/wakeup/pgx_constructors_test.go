//go:build extended

package wakeup_test

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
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
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// These constructors of pgx keep their settings outside the pool's configuration.
func TestStrictRouterListensAndHandlesAMessage(t *testing.T) {
	for _, constructor := range []string{"New2", "OpenDB2", "OpenDB2 with sqlx"} {
		t.Run(constructor, func(t *testing.T) {
			dsn := servicetest.PostgresDSN(t)
			db := stdlib.OpenDB2(dsn, stdlib.Options2{})
			t.Cleanup(func() { _ = db.Close() })
			require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))

			var beginner uow.Beginner
			switch constructor {
			case "New2":
				pool, err := pgxpool.New2(t.Context(), dsn, pgxpool.Options{})
				require.NoError(t, err)
				t.Cleanup(pool.Close)
				beginner = pgxuow.Pool(pool)
			case "OpenDB2":
				beginner = uow.SQL(db)
			default:
				beginner = uow.SQLX(sqlx.NewDb(db, "pgx"))
			}

			requireListensAndHandles(t, db, uow.New(beginner, dialect.Postgres))
		})
	}
}

func requireListensAndHandles(t *testing.T, db *sql.DB, work *uow.UnitOfWork) {
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	outbox := outboxstore.New(work)
	log := testlog.New()
	r, err := router.New(router.Config{Strict: true, Inbox: inboxstore.New(work), EnableInbox: router.On, Outbox: outbox, Publisher: broker}, log)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", broker, func(*message.Message) error { return nil })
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
}
