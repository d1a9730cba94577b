package storetest_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A14: startup checks and operator queries work while another connection holds SQLite's write lock.
func TestA14_ReadingWaitsForNoWriter(t *testing.T) {
	dsn := "file:" + filepath.Join(t.TempDir(), "test.db") +
		"?_txlock=immediate&_pragma=busy_timeout(1)&_pragma=journal_mode(WAL)"
	db, err := sql.Open("sqlite", dsn)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	work := uow.New(uow.SQL(db), dialect.SQLite)
	in := inboxstore.New(work)
	out := outboxstore.New(work)

	writer, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, writer.Rollback()) }()

	for name, read := range map[string]func(context.Context) error{
		"check the inbox":  in.Check,
		"check the outbox": out.Check,
		"stored messages": func(ctx context.Context) error {
			_, err := in.Stored(ctx, "c")
			return err
		},
		"consumers": func(ctx context.Context) error {
			_, err := in.StoredConsumers(ctx)
			return err
		},
		"failing messages": func(ctx context.Context) error {
			_, err := in.Failing(ctx, inboxstore.DeadFilter{})
			return err
		},
		"dead messages": func(ctx context.Context) error {
			_, err := in.ListDead(ctx, inboxstore.DeadFilter{})
			return err
		},
		"outbox statistic": func(ctx context.Context) error {
			_, err := out.Stats(ctx)
			return err
		},
		"outbox rows": func(ctx context.Context) error {
			_, err := out.List(ctx, outboxstore.Filter{})
			return err
		},
	} {
		require.NoError(t, read(t.Context()), name)
	}
}
