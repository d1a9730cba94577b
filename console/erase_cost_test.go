package console_test

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The count covers the dry run, its repetition after the confirmation, and the erasure.
func TestF5_ConsoleErasesInPages(t *testing.T) {
	b := onSQLite(t)
	b.many(t, 50_000)
	_, err := b.db.Exec(`UPDATE inbox_stored SET tenant_id = 'tenant-' || (seq % 50)`)
	require.NoError(t, err)

	var statements, noDelay atomic.Int64
	work := uow.New(counted{Beginner: uow.SQL(b.db), n: &statements, delay: &noDelay}, dialect.SQLite)
	b.cfg.Inbox = inboxstore.New(work)
	b.cfg.Outbox = outboxstore.New(work)
	b.serve(t)

	question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "tenant-7")
	result := b.confirmErasure(t, question, http.StatusOK)

	require.Contains(t, question, "900 more.")
	require.Contains(t, result, "has canceled 1000 unfinished or dead messages")
	t.Log("statements:", statements.Load())
	require.Less(t, statements.Load(), int64(1500))
}
