//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

func ignoreMessage(*message.Message) error { return nil }

// startRouter starts and stops a router whose only handler has an inbox, and returns the error of its startup.
func startRouter(t *testing.T, cfg router.Config, subscriberCfg router.SubscriberConfig) error {
	t.Helper()

	r, err := router.New(cfg, watermill.NopLogger{})
	require.NoError(t, err)

	subscriberCfg.EnableInbox = router.On
	subscriber := router.Configure(gochannel.NewGoChannel(gochannel.Config{}, nil), subscriberCfg)
	r.AddConsumerHandler("billing", "orders", subscriber, ignoreMessage)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	running, err := testutil.Start(ctx, r)
	if err != nil {
		return err
	}

	cancel()
	return running.Wait()
}

func migratedPostgres(t *testing.T, parameters string) *sql.DB {
	db := open(t, "postgres", servicetest.PostgresDSN(t)+parameters, 4)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	return db
}

func inboxOn(db *sql.DB, d dialect.Dialect) router.Config {
	return router.Config{Inbox: inboxstore.New(readCommitted(db, d))}
}

// The server's fsync is shared with other tests, so the dialect is edited to find it off.
func TestA27_DatabaseSettingsOfCorrectProgramsFailOnlyUnderStrict(t *testing.T) {
	withoutFsync := dialect.Postgres
	withoutFsync.SQL = edited(t, withoutFsync.SQL, "database.sql", "'full_page_writes') AND setting = 'off'", "'full_page_writes')")

	for cause, c := range map[string]struct {
		dialect dialect.Dialect
		setup   string
	}{
		"fsync is off":                        {withoutFsync, `SELECT 1`},
		"2 schemas have a table":              {dialect.Postgres, `CREATE SCHEMA tenant; CREATE TABLE tenant.outbox_messages (LIKE outbox_messages)`},
		"no unique index on idempotency keys": {dialect.Postgres, `DROP INDEX inbox_messages_key`},
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			db := migratedPostgres(t, "")
			execute(t, db, c.setup)
			cfg := inboxOn(db, c.dialect)

			require.NoError(t, startRouter(t, cfg, router.SubscriberConfig{}))

			cfg.Strict = true
			require.ErrorContains(t, startRouter(t, cfg, router.SubscriberConfig{}), cause)
		})
	}
}

func TestA27_IdempotencyKeysWithoutTheirIndexAreRejected(t *testing.T) {
	t.Parallel()
	db := migratedPostgres(t, "")
	cfg := inboxOn(db, dialect.Postgres)
	keyed := router.SubscriberConfig{IdempotencyKey: func(msg *message.Message) (string, string) { return "", string(msg.Payload) }}
	require.NoError(t, startRouter(t, cfg, keyed))

	execute(t, db, `DROP INDEX inbox_messages_key`)

	err := startRouter(t, cfg, keyed)
	require.ErrorContains(t, err, "no unique index on idempotency keys")
	require.ErrorContains(t, err, `consumer="billing"`)
}

func TestA27_MySQLWithoutDeadlockGuardIsRejected(t *testing.T) {
	t.Parallel()
	dsn := servicetest.MySQLDSN(t)
	guarded, err := mysqluow.Open(dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, guarded.Close()) })
	require.NoError(t, migrate.Up(t.Context(), guarded, dialect.MySQL))

	require.NoError(t, startRouter(t, inboxOn(guarded, dialect.MySQL), router.SubscriberConfig{}))

	err = startRouter(t, inboxOn(open(t, "mysql", dsn, 4), dialect.MySQL), router.SubscriberConfig{})
	require.ErrorContains(t, err, "no deadlock guard")
	require.ErrorContains(t, err, "mysqluow.Open")
}

// The test server is no cluster and has no binary log, so the dialect is edited to report those checks.
func TestA27_SettingsThatDisruptDeliveryAreRejected(t *testing.T) {
	for _, check := range []string{"cluster", "binary log"} {
		t.Run(check, func(t *testing.T) {
			t.Parallel()
			d := dialect.Postgres
			d.SQL = edited(t, d.SQL, "database.sql", "SELECT 'encoding',", "SELECT '"+check+"', 'cause', 'remedy' UNION ALL SELECT 'encoding',")

			err := startRouter(t, inboxOn(migratedPostgres(t, ""), d), router.SubscriberConfig{})

			require.ErrorContains(t, err, "rejects database_setting_disrupts_delivery")
		})
	}
}

// The check of the sequences fails if the role cannot read the outbox, as it does if that table is missing.
func TestA3_DurabilityIsCheckedWithoutTheOutbox(t *testing.T) {
	t.Parallel()
	db := migratedPostgres(t, "&synchronous_commit=off")
	execute(t, db, `DROP TABLE outbox_messages CASCADE`)

	err := startRouter(t, inboxOn(db, dialect.Postgres), router.SubscriberConfig{})

	require.ErrorContains(t, err, "synchronous_commit is off")
}

func TestHarnessRunsOnADatabaseThatIsNotDurable(t *testing.T) {
	t.Parallel()
	db := open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=synchronous(OFF)", 4)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	h := routertest.New(t, router.Config{UnitOfWork: uow.New(uow.SQL(db), dialect.SQLite), Strict: true})
	h.Router.AddConsumerHandler("billing", "orders", h.Subscriber, ignoreMessage)

	require.NoError(t, h.Deliver("orders", message.NewMessage("order-1", nil)))
}
