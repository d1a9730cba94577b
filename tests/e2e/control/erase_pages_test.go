//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// queryHook shows each query of a store to a test, which can replace its arguments. It counts all statements, including
// the beginning and end of each transaction.
type queryHook struct {
	uow.Beginner
	beforeQuery func(query string, args []any) []any // may be nil
	statements  int
}

type hookedConn struct {
	uow.Conn
	hook *queryHook
}

func (h *queryHook) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	h.statements += 2
	conn, err := h.Beginner.Begin(ctx, opts)
	return &hookedConn{Conn: conn, hook: h}, err
}

func (c *hookedConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.hook.statements++
	return c.Conn.Exec(ctx, query, args...)
}

func (c *hookedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.hook.statements++
	if c.hook.beforeQuery != nil {
		args = c.hook.beforeQuery(query, args)
	}
	return c.Conn.Query(ctx, query, args...)
}

// hookedStore returns another inbox on the database of s.
func hookedStore(s stores) (*inboxstore.Store, *queryHook) {
	hook := &queryHook{Beginner: uow.SQL(s.db)}
	return inboxstore.New(uow.New(hook, s.work.Dialect())), hook
}

// locksPage reports whether query is the statement that locks the stored rows of a page.
func locksPage(query string) bool {
	return strings.HasPrefix(query, "SELECT o.seq, o.metadata FROM") || strings.HasPrefix(query, "SELECT seq, metadata FROM")
}

func (f bulkFixture) deleteAll() {
	for _, table := range []string{"inbox_stored", "inbox_messages", "inbox_failures", "inbox_schema_attempts"} {
		f.exec("DELETE FROM " + table)
	}
}

// addEveryPlainKind stores the tenant acme's messages of each kind that a page can erase.
func addEveryPlainKind(t *testing.T, s stores) {
	f := newInboxFixture(t, s)
	f.consumer = "plain"
	f.fillEveryState()

	// The intake and the dead hook have inbox rows without the tenant.
	for _, consumer := range []string{"intake", rowformat.DeadHookConsumer(f.consumer)} {
		_, err := f.deliver(t.Context(), inbox.Key{Consumer: consumer, MessageID: "throttled", Digest: 7}, nil)
		require.NoError(t, err)
	}

	bulk := newBulkFixture(t, s)
	bulk.postpone(f.key("throttled"), "", rowformat.Origin{Intake: &rowformat.Intake{Consumer: "intake", MessageID: "throttled"}})
	bulk.postpone(f.key("estimated key"), "", rowformat.Origin{})

	// Only a failure count and its attempt are left of a message that has succeeded on a redelivery.
	f.fail("recovered")
	f.redeliver("recovered")
}

func TestF5_PageHasTheResultOfSingleErasures(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newBulkFixture(t, s)
		run := func(fill func(), beforeQuery func(string, []any) []any) (state [][]string, statements int) {
			f.deleteAll()
			fill()

			store, hook := hookedStore(s)
			hook.beforeQuery = beforeQuery
			result, err := store.Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
			if result.Unattributed == 0 {
				require.NoError(t, err)
			}
			require.Positive(t, result.Canceled)

			// An edit's original has its row number in its consumer's name.
			return [][]string{
				{fmt.Sprint(withoutList(result))},
				f.lines(`SELECT consumer, message_id, state, topic, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source,
					last_error, attempt, rejections, lease_token, digest, stripped, erased_at IS NULL, finished_at IS NULL
					FROM inbox_stored WHERE consumer NOT LIKE '%(as it was %' ORDER BY consumer, message_id, state`),
				f.lines(`SELECT consumer, message_id, state, tenant_id, idempotency_key, digest FROM inbox_messages ORDER BY consumer, message_id`),
				f.lines(`SELECT m.consumer, m.message_id FROM inbox_messages AS m JOIN inbox_stored AS o ON o.consumer = m.consumer AND o.message_id = m.message_id
					WHERE o.state = 'canceled' AND m.recorded_at <= o.finished_at ORDER BY 1, 2`),
				f.lines(`SELECT consumer, message_id, attempts FROM inbox_failures ORDER BY consumer, message_id`),
				f.lines(`SELECT name, message_id, tenant_id FROM inbox_schema_attempts ORDER BY name, message_id, tenant_id`),
			}, hook.statements
		}

		// A page that cannot lock its rows erases its messages singly.
		lockNothing := func(query string, args []any) []any {
			if locksPage(query) {
				return []any{"[]"}
			}
			return args
		}

		fills := map[string]func(){"plain": func() { addEveryPlainKind(t, s) }}
		seeds := []uint64{2}
		if os.Getenv("WATERMILL_INBOX_FULL") != "" {
			seeds = []uint64{0, 1, 2, 3, 4, 5}
		}
		for _, seed := range seeds {
			fills[fmt.Sprint("seed ", seed)] = func() { f.addRandom(rand.New(rand.NewPCG(seed, 0)), 96) }
		}

		for name, fill := range fills {
			singly, singleStatements := run(fill, lockNothing)
			inPages, pageStatements := run(fill, nil)

			require.Equal(t, singly, inPages, name)
			require.Less(t, pageStatements, singleStatements, name)
		}
	})
}

// numbered returns a FROM clause for the table x, with the numbers n from 0 to total-1 and a tenant. Every 50th number
// has the tenant acme.
func numbered(total int) string {
	const digit = "(SELECT 0 AS d UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 " +
		"UNION ALL SELECT 5 UNION ALL SELECT 6 UNION ALL SELECT 7 UNION ALL SELECT 8 UNION ALL SELECT 9)"

	var terms, tables []string
	for power := 1; power < total; power *= 10 {
		terms = append(terms, fmt.Sprintf("t%d.d * %d", power, power))
		tables = append(tables, fmt.Sprintf("%s AS t%d", digit, power))
	}

	return fmt.Sprintf(" FROM (SELECT n, CASE WHEN n %% 50 = 0 THEN 'acme' ELSE 'other' END AS tenant FROM (SELECT %s AS n FROM %s) AS numbers WHERE n < %d) AS x",
		strings.Join(terms, " + "), strings.Join(tables, ", "), total)
}

func TestF5_ErasureTakesFewStatements(t *testing.T) {
	testutil.Extended(t)

	const total, ofTenant, maxStatements = 50_000, 1000, 1500
	kinds := []struct {
		name, queue, storedState, inboxState string
		hasFailed                            bool
		want                                 inbox.EraseResult
	}{
		{name: "dead", queue: "billing", storedState: "dead", hasFailed: true, want: inbox.EraseResult{Messages: ofTenant, Canceled: ofTenant, Errors: ofTenant}},
		{name: "processed", queue: "billing", storedState: "processed", inboxState: "p", want: inbox.EraseResult{Messages: ofTenant}},
		{name: "processed without stored rows", inboxState: "p"},
		{name: "pending", queue: "billing", storedState: "accepted", inboxState: "a", want: inbox.EraseResult{Messages: ofTenant, Canceled: ofTenant}},
		{name: "retrying", queue: rowformat.RetryQueue("billing"), storedState: "accepted", hasFailed: true, want: inbox.EraseResult{Messages: ofTenant, Canceled: ofTenant, Errors: ofTenant}},
	}

	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		now := fmt.Sprint(time.Now().UnixMicro())
		if s.work.Dialect().Name == dialect.Postgres.Name {
			now = "now()"
		}

		for _, kind := range kinds {
			newBulkFixture(t, s).deleteAll()
			if kind.storedState != "" {
				finishedAt := now
				if kind.storedState == "accepted" {
					finishedAt = "NULL"
				}
				f.exec(fmt.Sprintf("INSERT INTO inbox_stored (seq, consumer, topic, message_id, tenant_id, payload, metadata, state, digest, last_error, finished_at) "+
					"SELECT -10 - n, '%s', 'orders', n, tenant, 'secret', '{}', '%s', n + 1, 'secret', %s", kind.queue, kind.storedState, finishedAt) + numbered(total))
			}
			if kind.inboxState != "" {
				f.exec(fmt.Sprintf("INSERT INTO inbox_messages (consumer, message_id, tenant_id, state, digest) SELECT 'billing', n, tenant, '%s', n + 1", kind.inboxState) + numbered(total))
			}
			if kind.hasFailed {
				f.exec("INSERT INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text) SELECT 'inbox', 'billing', n, " + now + ", 1, tenant, 'secret'" + numbered(total))
			}

			for _, dryRun := range []bool{true, false} {
				store, hook := hookedStore(s)
				result, err := store.Erase(t.Context(), inbox.Erasure{Tenant: "acme", DryRun: dryRun})
				require.NoError(t, err, kind.name)

				t.Logf("%s, dry run %t: %d statements", kind.name, dryRun, hook.statements)
				require.Equal(t, kind.want, withoutList(result), kind.name)
				require.Len(t, result.Unfinished, min(kind.want.Canceled, 100), kind.name)
				require.Less(t, hook.statements, maxStatements, kind.name)
			}

			require.Equal(t, ofTenant, f.count("inbox_stored WHERE erased_at IS NOT NULL AND tenant_id = 'acme' AND LENGTH(payload) = 0"), kind.name)
			require.Equal(t, ofTenant, f.count("inbox_messages WHERE digest IS NULL AND state = 'p'"), kind.name)
			require.Zero(t, f.count("inbox_stored WHERE erased_at IS NOT NULL AND tenant_id <> 'acme'"), kind.name)
		}
	})
}
