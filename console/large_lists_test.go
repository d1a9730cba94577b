//go:build extended

package console_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"

	"github.com/stretchr/testify/require"
)

func TestE1_ListsAndActionsReachEveryMessageWithAnOrderingKey(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		// The last message by ordering key is due first. Groups of 700 share a due time.
		const n = 10_050
		columns := "topic, message_id, payload, metadata, ordering_key, rejections, last_error, due_at"
		values := fmt.Sprintf("'orders', 'm-' || i, '', '{}', 'k-' || (100000 + i), 1, 'failed', %s", b.inSeconds(fmt.Sprintf("3600 + (%d - i + 699) / 700", n)))
		b.fill(t, n, "INSERT INTO inbox_stored (consumer, "+columns+") SELECT 'billing', "+values)
		b.fill(t, n, "INSERT INTO outbox_messages ("+columns+") SELECT "+values)

		for _, box := range []string{"inbox", "outbox"} {
			page := b.get(t, box+"?state=retrying", http.StatusOK)
			require.Contains(t, page, fmt.Sprintf(">m-%d<", n))
			require.NotContains(t, page, "may be incomplete")
			require.Contains(t, b.applyToAll(t, "action=retry&state=retrying&box="+box), fmt.Sprintf("<strong>%d</strong> of <strong>%[1]d</strong>", n))
		}
	})
}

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

func TestE13_SearchBoxSharesOneRowLimit(t *testing.T) {
	b := onSQLite(t)
	b.many(t, 30_000)
	b.fill(t, 30_000, "INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) SELECT 'orders', 'o-' || i, x'7b7d', '{}', 1")

	pages := b.followSearch(t, "Support <support@example.com>")

	require.Len(t, pages, 2)
	require.Equal(t, "No match so far.", verdict(pages[0]))
	require.Contains(t, pages[0], "of 50,000 messages")
	require.Regexp(t, `In the inbox, it got .* number \d+\. In the outbox, it got .* number \d+\.`, pages[0])
	require.Equal(t, "Nothing found in any payload or correlation ID.", verdict(pages[1]))
	require.Contains(t, pages[1], "of 10,000 messages")
}
