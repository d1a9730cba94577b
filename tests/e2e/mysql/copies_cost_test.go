//go:build extended

package mysql_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB11_CopiesAreFoundWithoutReadingOtherMessages(t *testing.T) {
	t.Parallel()

	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

	for _, statement := range []string{
		fmt.Sprintf(`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, finished_at, last_error)
			SELECT i, 'billing', 'orders', i, '', '{}', IF(i <= 20, 'dead', 'processed'), %s, 'failed' FROM %s`, micros, numbers(10_000)),
		`INSERT INTO inbox_messages (consumer, message_id, recorded_at) VALUES ('billing', 'old', 0)`,
	} {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}

	store := inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL))
	reader{db}.atMost(t, 500, "purge", func() error {
		_, err := store.Purge(t.Context(), inboxstore.Retention{Processed: time.Hour}, 100)
		return err
	})

	// The check of the privileges reads the catalog, whose size does not depend on the messages.
	catalog := reader{db}.measure(t, "check", func() error { return schema.CheckErasure(t.Context(), store.UnitOfWork(), storage.Inbox) })
	reader{db}.atMost(t, catalog+1000, "erase", func() error {
		_, err := store.Erase(t.Context(), inbox.Erasure{MessageID: "7"})
		return err
	})
}
