//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestD6_PoolSetsEveryCharacterSet(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	tables := way{dialect: dialect.MySQL}
	tables.createTables(t, openOne(t, dsn))

	for _, setting := range []string{
		"collation_connection=utf8_unicode_ci", "character_set_connection=latin1", "character_set_connection=binary", "character_set_connection=utf16",
		"character_set_results=utf8", "character_set_results=NULL", "character_set_results=utf16", "character_set_client=ascii",
		"charset=utf8&character_set_results=latin1",
	} {
		t.Run(setting, func(t *testing.T) {
			db := openOne(t, dsn+"?"+setting)
			var charsets string
			require.NoError(t, db.QueryRow("SELECT CONCAT_WS(' ', @@character_set_client, @@character_set_connection, @@character_set_results)").Scan(&charsets))
			require.Equal(t, "utf8mb4 utf8mb4 utf8mb4", charsets)
			tables.resetTables(t, db)
			requireEveryByte(t, uow.New(uow.SQL(db), dialect.MySQL))
		})
	}

	db := openOne(t, dsn+"?collation=utf8mb4_bin&character_set_results=latin1")
	require.Equal(t, 0, count(t, db, "SELECT 'a' = 'A'"), "the application's collation")
}

// requireEveryByte checks keys, payloads and metadata that a conversion would change.
func requireEveryByte(t *testing.T, work *uow.UnitOfWork) {
	t.Helper()

	ctx := t.Context()
	in := inboxstore.New(work)
	out := outboxstore.New(work)

	require.NoError(t, work.Do(ctx, func(ctx context.Context) error {
		for id, key := range map[string]string{"1": "👍", "2": "🎉"} {
			outcome, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: id, IdempotencyKey: key})
			require.NoError(t, err)
			require.Equal(t, inbox.Fresh, outcome)
		}
		return nil
	}))

	const payload, text = "\x00\xff\xfe🎉", "Łódź 🎉"
	_, _, err := inboxtest.Protocol(in).Postpone(ctx, failed("billing", "3", payload), hour)
	require.NoError(t, err)
	waiting, err := in.ListWaiting(ctx, inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, waiting, 1)

	retry, err := in.ReadWaiting(ctx, waiting[0].Seq)
	require.NoError(t, err)
	require.Equal(t, payload, string(retry.Envelope.Message.Payload))

	e := order("4")
	e.Message.Metadata.Set("city", text)
	appended, err := out.AppendOwn(ctx, e)
	require.NoError(t, err)

	row, err := out.Read(ctx, appended[0].Seq)
	require.NoError(t, err)
	require.Equal(t, text, row.Envelope.Message.Metadata["city"])
}

// Under Strict, such a pool must accept the warning about its missing deadlock guard. That must not
// hide the error.
func TestA27_WrongCharacterSetIsLoggedAndStarts(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	tables := way{dialect: dialect.MySQL}
	tables.createTables(t, openOne(t, dsn))

	for setting, cause := range map[string]string{
		"charset=utf8mb4":                                             "",
		"character_set_results=NULL":                                  "",
		"character_set_results=binary":                                "",
		"collation_connection=utf8_unicode_ci":                        "character_set_connection is utf8",
		"character_set_results=utf8":                                  "character_set_results is utf8",
		"character_set_connection=latin1&character_set_results=ascii": "character_set_connection is latin1 and character_set_results is ascii",
	} {
		t.Run(setting, func(t *testing.T) {
			db := unguarded(t, dsn, "?"+setting)
			log := testlog.New()
			tables.resetTables(t, db)
			work := uow.New(uow.SQL(db), dialect.MySQL).WithIsolation(sql.LevelReadCommitted)
			r, err := router.New(router.Config{Inbox: inboxstore.New(work), Strict: true, AcceptWarnings: []string{"database_can_lose_messages"}}, log)
			require.NoError(t, err)

			r.AddConsumerHandler("billing", "orders", router.Configure(fake.NewQueue(1, 1), router.SubscriberConfig{Ordered: router.Off}),
				func(*message.Message) error { return nil })
			stop := testutil.Run(t, r)
			testutil.EventuallyNoError(t, "the router's readiness", func() error { return r.Ready(t.Context()) })

			stop()
			require.Equal(t, cause != "", log.Has("error", "database_character_set_unsafe", cause, "charset=utf8mb4"), log)

			if cause == "" {
				requireEveryByte(t, work)
			}
		})
	}
}
