package retention_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// commitID records a message as processed, and returns whether it was fresh or a duplicate.
func commitID(t *testing.T, store *inboxstore.Store, id string) (outcome inbox.Outcome) {
	t.Helper()
	require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) (err error) {
		outcome, err = store.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: id})
		return err
	}))
	return outcome
}

// buryCopyOf stores a dead copy of a message, under another ID.
func buryCopyOf(t *testing.T, store *inboxstore.Store, id string) {
	t.Helper()
	details := delivery.Details{UUID: "copy of " + id, Broker: true, InnerID: id}
	require.NoError(t, storeapi.InboxOf(store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: details.UUID}, details))
}

// A replay of a dead copy would repeat the handler if the purge deleted the inbox row of its message.
func TestB7_PurgeProtectsCopies(t *testing.T) {
	db := testdb.New(t).DB
	ctx := t.Context()

	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	buryCopyOf(t, store, "protected")
	require.Equal(t, inbox.Fresh, commitID(t, store, "protected"))
	require.Equal(t, inbox.Fresh, commitID(t, store, "expired"))

	const age = 2 * time.Hour
	_, err := db.ExecContext(ctx, "UPDATE inbox_messages SET recorded_at = recorded_at - ?", age.Microseconds())
	require.NoError(t, err)

	const chunkSize = 10
	_, err = store.Purge(ctx, inboxstore.Retention{Processed: time.Hour}, chunkSize)
	require.NoError(t, err)

	require.Equal(t, inbox.Duplicate, commitID(t, store, "protected"))
	require.Equal(t, inbox.Fresh, commitID(t, store, "expired"))
}

func TestB7_LongPurgeProtectsNewCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := testdb.New(t).DB
		ctx := t.Context()

		store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
		for i, id := range []string{"first", "second"} {
			buryCopyOf(t, store, id)
			require.Equal(t, inbox.Fresh, commitID(t, store, id))

			_, err := db.ExecContext(ctx, "UPDATE inbox_messages SET recorded_at = ? WHERE message_id = ?", i+1, id)
			require.NoError(t, err)

			const chunkSize = 1
			n, err := store.Purge(ctx, inboxstore.Retention{Processed: time.Hour}, chunkSize)
			require.NoError(t, err)
			require.EqualValues(t, chunkSize, n, "a full chunk continues the series")
			require.Equal(t, inbox.Duplicate, commitID(t, store, id), id)

			time.Sleep(2 * time.Minute) // the cache of protected keys expires
		}
	})
}
