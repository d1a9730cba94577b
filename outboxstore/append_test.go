package outboxstore_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// meddlingBeginner executes before[query] ahead of each matching query, to simulate a concurrent transaction.
type meddlingBeginner struct {
	uow.Beginner
	before map[string]string
}

func (m meddlingBeginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := m.Beginner.Begin(ctx, opts)
	return meddlingConn{Conn: conn, before: m.before}, err
}

type meddlingConn struct {
	uow.Conn
	before map[string]string
}

func (c meddlingConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	if statement, named := c.before[query]; named {
		if _, err := c.Exec(ctx, statement); err != nil {
			return nil, err
		}
	}
	return c.Conn.Query(ctx, query, args...)
}

// C1: if a conflicting row is purged between the insert and the lookup, the insert is retried.
func TestC1_RowThatVanishesIsAppendedAnew(t *testing.T) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "outbox.db"))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	statements, err := dialect.SQLite.Load("outbox.sql")
	require.NoError(t, err)

	before := map[string]string{}
	outbox := outboxstore.New(uow.New(meddlingBeginner{Beginner: uow.SQL(db), before: before}, dialect.SQLite))
	envelope := func(id, payload string) outboxstore.Envelope {
		return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte(payload))}
	}

	for _, id := range []string{"a", "b"} {
		_, err = outbox.AppendOwn(t.Context(), envelope(id, "old"))
		require.NoError(t, err)
	}

	t.Run("the insert is retried", func(t *testing.T) {
		before[statements["find_duplicates"]] = `DELETE FROM outbox_messages WHERE message_id = 'a'`

		results, err := outbox.AppendOwn(t.Context(),
			envelope("a", "new"), envelope("b", "new"), envelope("c", "new"), envelope("a", "newer"))
		require.ErrorIs(t, err, outboxstore.ErrConflict)

		vanished := results[0]
		existing := results[1]
		fresh := results[2]
		repeated := results[3]

		require.Equal(t, outboxstore.Enqueued, vanished.Outcome)
		require.Equal(t, outboxstore.Enqueued, fresh.Outcome)
		require.Greater(t, vanished.Seq, fresh.Seq, "the retry has inserted it")

		require.Equal(t, outboxstore.AlreadyEnqueued, existing.Outcome)
		require.Equal(t, "old", string(existing.Envelope.Message.Payload))
		require.True(t, existing.Conflict)

		require.Equal(t, outboxstore.AlreadyEnqueued, repeated.Outcome)
		require.Equal(t, vanished.Seq, repeated.Seq)
		require.True(t, repeated.Conflict)
	})

	t.Run("the retries are limited", func(t *testing.T) {
		// This row exists at every insert and is missing at every lookup.
		before[statements["find_duplicates"]] = `UPDATE outbox_messages SET message_id = 'away' WHERE message_id = 'b'`
		before[statements["append_binary"]] = `UPDATE outbox_messages SET message_id = 'b' WHERE message_id = 'away'`

		_, err := outbox.AppendOwn(t.Context(), envelope("b", "new"))

		require.ErrorContains(t, err, "deleted before they could be read; retry the transaction")
	})
}
