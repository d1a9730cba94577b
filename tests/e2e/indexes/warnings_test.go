//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// indexWarnings starts and stops a router, and returns the fields of its warnings about indexes, or its error.
func indexWarnings(t *testing.T, db *sql.DB, d dialect.Dialect) (warnings []watermill.LogFields, err error) {
	t.Helper()

	logger := watermill.NewCaptureLogger()
	work := uow.New(uow.SQL(db), d)
	if d.Name == dialect.MySQL.Name {
		work = work.WithIsolation(sql.LevelReadCommitted)
	}

	r, err := router.New(router.Config{
		Inbox:          inboxstore.New(work),
		AcceptWarnings: []string{"database_can_lose_messages"}, // the MySQL pool has no deadlock guard
	}, logger)
	require.NoError(t, err)
	r.AddConsumerHandler("billing", "orders", gochannel.NewGoChannel(gochannel.Config{}, nil), func(*message.Message) error { return nil })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	running, err := testutil.Start(ctx, r)
	if err != nil {
		return nil, err
	}
	cancel()
	require.NoError(t, running.Wait())

	for _, line := range append(logger.Captured()[watermill.InfoLogLevel], logger.Captured()[watermill.ErrorLogLevel]...) {
		if line.Fields["check"] == "keys" {
			warnings = append(warnings, line.Fields)
		}
	}

	return warnings, nil
}

// D3: a router does not start without a required index. It warns of a missing index on idempotency keys.
func TestD3_RouterReportsMissingIndexes(t *testing.T) {
	eachOf(t, everyDialect, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 8)
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		warnings, err := indexWarnings(t, db, d.dialect)
		require.NoError(t, err)
		require.Empty(t, warnings)

		execute(t, db, `DROP INDEX inbox_stored_failed`+map[string]string{"mysql": " ON inbox_stored"}[d.name])
		_, err = indexWarnings(t, db, d.dialect)
		require.ErrorContains(t, err, "required indexes are missing or incomplete: inbox_stored_failed;")
		require.ErrorContains(t, err, "migrate.BuildIndexes")

		if d.name != "pq" { // only PostgreSQL checks the index on idempotency keys
			return
		}
		require.NoError(t, migrate.BuildIndexes(t.Context(), db, d.dialect))
		execute(t, db, `DROP INDEX inbox_messages_key`)
		warnings, err = indexWarnings(t, db, d.dialect)
		require.NoError(t, err)
		require.Len(t, warnings, 1)
		require.Contains(t, warnings[0]["cause"], "inbox_messages has no unique index on idempotency keys")
		require.Contains(t, warnings[0]["remedy"], "(consumer, tenant_id, idempotency_key)")
	})
}
