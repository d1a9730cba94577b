package storetest_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// claimExcept claims up to limit rows of all other topics, and returns their message IDs.
func claimExcept(t *testing.T, store *outboxstore.Store, topic string, limit int) (ids []string) {
	opts := storage.ClaimOptions{Filter: storage.ExceptTopics(topic)}
	claimed, err := store.Claim(t.Context(), queuetest.WithOptions(outboxstore.ClaimRequest{Owner: "o", Limit: limit, Lease: time.Hour}, opts))
	require.NoError(t, err)

	for _, row := range claimed {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

// A program that calls RunOnce until it returns 0 must not leave old rows behind.
func TestC13_RowsThatDidNotFitAreClaimedNext(t *testing.T) {
	store := outboxstore.New(database{driver: "sqlite", dialect: dialect.SQLite}.prepare(t)(t))
	_, err := store.AppendOwn(t.Context(),
		outboxstore.Envelope{
			Topic:       "a",
			Message:     message.NewMessage("keyed", nil),
			OrderingKey: "k",
			OccurredAt:  time.Now().Add(-time.Hour),
		},
		outboxstore.Envelope{
			Topic:      "a",
			Message:    message.NewMessage("unkeyed", nil),
			OccurredAt: time.Now().Add(-time.Minute),
		})
	require.NoError(t, err)

	require.Equal(t, []string{"keyed"}, claimExcept(t, store, "b", 1))
	require.Equal(t, []string{"unkeyed"}, claimExcept(t, store, "b", 1))
}

// SQLite stores a BLOB in a text column if another program binds a byte string.
func TestC13_TopicsAndKeysStoredAsBlobs(t *testing.T) {
	work := database{driver: "sqlite", dialect: dialect.SQLite}.prepare(t)(t)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		require.NoError(t, err)
		_, err = conn.Exec(ctx, `INSERT INTO outbox_messages (topic, message_id, ordering_key, payload, metadata, due_at) VALUES
			(CAST('a' AS BLOB), 'topic', NULL, x'', '{}', 1), (CAST('b' AS BLOB), 'excluded', NULL, x'', '{}', 2),
			('a', 'key', CAST('k' AS BLOB), x'', '{}', 3), ('a', 'empty key', '', x'', '{}', 4)`)
		return err
	}))

	require.Equal(t, []string{"topic", "key", "empty key"}, claimExcept(t, outboxstore.New(work), "b", 10))
}
