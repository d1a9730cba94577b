//go:build extended

package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA25_ReadOnlyPostgresFailsReadiness(t *testing.T) {
	t.Parallel()

	for name, driver := range map[string]string{"sql": "pgx", "pgxpool": "pgxpool"} { // lib/pq overrides the setting
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, driver, 1)
			r, err := router.New(router.Config{Inbox: s.inbox}, nil)
			require.NoError(t, err)
			run(t, r)

			set := func(value string) {
				_, err := s.admin.Exec(`BEGIN READ WRITE; DO $$ BEGIN
					EXECUTE format('ALTER DATABASE %I SET default_transaction_read_only = ` + value + `', current_database());
				END $$; COMMIT`)
				require.NoError(t, err)
			}

			set("on")
			require.NoError(t, s.exec(t.Context(), "SET default_transaction_read_only = on"))
			awaitNotReady(t, r, "the database is read-only")
			set("off") // applies only to new connections, like a failover
			awaitReady(t, r)
		})
	}
}

func TestA25_ReadOnlyMySQLFailsReadiness(t *testing.T) {
	t.Parallel()

	db := openMySQL(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	r, err := router.New(router.Config{Inbox: inboxstore.New(uow.New(poolOfOne(db), dialect.MySQL))}, nil)
	require.NoError(t, err)

	run(t, r)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		_, err := db.Exec("SET SESSION TRANSACTION READ ONLY") // again each time, because the connection is replaced
		assert.NoError(c, err)
		assert.ErrorContains(c, r.Ready(t.Context()), "the database is read-only")
	}, wait, 20*time.Millisecond)

	awaitReady(t, r)
}

// The plan has no table access, so the cost cannot depend on the table's size or statistics.
func TestC3_WriteCheckReadsNoRow(t *testing.T) {
	t.Parallel()

	for driver, c := range map[string]struct{ explain, want string }{
		"pq":    {"EXPLAIN (FORMAT JSON) ", `"One-Time Filter": "false"`},
		"mysql": {"EXPLAIN FORMAT=JSON ", "Impossible WHERE"},
	} {
		t.Run(driver, func(t *testing.T) {
			s := newService(t, driver, 1)
			for _, statement := range []string{health.InboxWritable, health.OutboxWritable} {
				var plan string
				require.NoError(t, s.admin.QueryRow(c.explain+statement).Scan(&plan))
				require.Contains(t, plan, c.want)
				require.NotContains(t, plan, "Scan")
			}
		})
	}
}

// The backlog of a failover can occupy the pool before the next check.
func TestA25_BusyPoolIsReadyAfterAFailover(t *testing.T) {
	t.Parallel()

	db := open(t, "pgx", servicetest.PostgresDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	r, err := router.New(router.Config{Inbox: inboxstore.New(uow.New(poolOfOne(db), dialect.Postgres))}, nil)
	require.NoError(t, err)

	run(t, r)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		_, err := db.Exec("SET default_transaction_read_only = on") // the failed check replaces the connection
		assert.NoError(c, err)
		assert.ErrorContains(c, r.Ready(t.Context()), "the database is read-only")
	}, wait, 20*time.Millisecond)

	busy, err := db.Conn(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, busy.Close()) }()

	awaitReady(t, r)
}
