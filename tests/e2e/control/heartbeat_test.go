package control_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestE11_ObsoleteHeartbeatsAreDeleted(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		table := activity.NewHeartbeatTable(s.work)
		write := func(id string, prune bool, consumers ...string) {
			require.NoError(t, table.Write(t.Context(), activity.Heartbeat{ID: id, Name: "shop", Consumers: consumers}, prune))
		}
		write("retired", false, "legacy")
		historyAge(t, s, "inbox_schema_routers", 7, "seen_at")
		write("killed", false, "mailing")
		write("restarted", false, "billing")
		write("recovered", false, "billing")
		write("locked", false, "billing")
		historyAge(t, s, "inbox_schema_routers", 1, "seen_at")

		want := map[string]bool{"killed": false, "recovered": true}
		if s.work.Dialect().Name != dialect.SQLite.Name {
			tx, err := s.db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			defer func() { require.NoError(t, tx.Rollback()) }()
			_, err = tx.Exec(`UPDATE inbox_schema_routers SET purge_lag = 1 WHERE id = 'locked'`)
			require.NoError(t, err)
			want["locked"] = false
		}

		write("recovered", true, "billing")

		all, err := table.Read(t.Context())
		require.NoError(t, err)

		live := map[string]bool{}
		for _, h := range all {
			live[h.ID] = h.Live()
		}

		require.Equal(t, want, live)
	})
}

// The role has the tables and privileges of the previous release, and gains the new table while it runs.
func TestE11_StrictRouterRunsWithoutHeartbeats(t *testing.T) {
	t.Parallel()

	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			d := databases.Fresh(t, engine)
			dsn, grantNew := optionalRole(t, d)
			grantNew(optionalAll)
			require.NoError(t, migrate.BackTo(t.Context(), d.DB, d.Dialect, 5))

			work := optionalWork(t, d, dsn)
			log := testlog.New()
			start := func() (stop func()) {
				store := inboxstore.New(work)
				r, err := router.New(router.Config{Inbox: store, EnableInbox: router.On, Strict: true, Service: "shop", Name: "eu"}, log)
				require.NoError(t, err)
				r.AddConsumerHandler("billing", "orders", historyBroker(t), func(*message.Message) error { return nil })
				return runUntilCanceled(t, r)
			}

			table := activity.NewHeartbeatTable(work)
			require.ErrorIs(t, table.Write(t.Context(), activity.Heartbeat{}, true), errors.ErrUnsupported)

			start()()
			require.NoError(t, migrate.Up(t.Context(), d.DB, d.Dialect))

			if engine == "postgres" { // MariaDB retains the privileges on a dropped table
				require.ErrorIs(t, table.Write(t.Context(), activity.Heartbeat{}, true), errors.ErrUnsupported)
			}

			start()
			grantNew(optionalAll)
			var all []activity.Heartbeat
			testutil.EventuallyNoError(t, "a heartbeat", func() (err error) {
				all, err = table.Read(t.Context())
				if err != nil {
					return err
				}
				return atLeast(1, len(all))
			}, testutil.Every(200*time.Millisecond))

			host, err := os.Hostname()
			require.NoError(t, err)
			require.Equal(t, []any{"shop/eu", host, []string{"shop/billing"}}, []any{all[0].Name, all[0].Host, all[0].Consumers})
		})
	}
}

func TestE11_HeartbeatHasThePurgeLag(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		s := storesOf(databases.Fresh(t, "sqlite"))
		_, err := s.db.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'old')`)
		require.NoError(t, err)

		historyAge(t, s, "inbox_messages", 10, "recorded_at")
		r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On, Retention: router.Retention{Processed: 7 * day, Every: day}}, testlog.New())
		require.NoError(t, err)
		r.AddConsumerHandler("billing", "orders", historyBroker(t), func(*message.Message) error { return nil })
		runUntilCanceled(t, r)
		time.Sleep(5*time.Minute + 10*time.Second)

		all, err := activity.NewHeartbeatTable(s.work).Read(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.Equal(t, 2*day, all[0].PurgeLag.Round(time.Hour))
	})
}
