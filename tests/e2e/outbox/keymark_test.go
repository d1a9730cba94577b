//go:build extended

package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// keyedQueue is an outbox or an inbox queue whose claims search for ordering keys.
type keyedQueue struct {
	queuetest.Queue
	t      *testing.T
	db     *sqlx.DB
	filter storage.TopicFilter
	meter

	table, finished string
	column, value   string // the consumer of an inbox queue, as SQL
}

// meter measures the work of a store's transactions.
type meter struct {
	buffers int      // accessed buffers of tables and indexes
	queries []string // the statements that return rows
}

// metered records the work of its transactions in a meter.
type metered struct {
	uow.Beginner
	*meter
}

type meteredTx struct {
	uow.Conn
	*meter
}

func (m metered) Begin(ctx context.Context, options sql.TxOptions) (uow.Conn, error) {
	conn, err := m.Beginner.Begin(ctx, options)
	if err != nil {
		return nil, err
	}
	tx := meteredTx{conn, m.meter}
	return tx, tx.count(ctx, -1)
}

func (tx meteredTx) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	tx.queries = append(tx.queries, query)
	return tx.Conn.Query(ctx, query, args...)
}

func (tx meteredTx) Commit(ctx context.Context) error {
	return errors.Join(tx.count(ctx, 1), tx.Conn.Commit(ctx))
}

// count adds or subtracts the session's counter, which can include earlier transactions.
func (tx meteredTx) count(ctx context.Context, sign int) error {
	var n int
	err := tx.Native().(*sqlx.Tx).GetContext(ctx, &n,
		`SELECT sum(pg_stat_get_xact_blocks_fetched(oid)) FROM pg_class WHERE relname ~ '^(outbox_messages|inbox_stored)'`)
	tx.buffers += sign * n
	return err
}

func eachKeyedQueue(t *testing.T, test func(*testing.T, *keyedQueue)) {
	onKeyedQueues(t, []string{"outbox", "topic filter", "inbox"}, test)
}

func onKeyedQueues(t *testing.T, names []string, test func(*testing.T, *keyedQueue)) {
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			db, _ := fixture.OpenPostgresDSN(t)
			q := &keyedQueue{t: t, db: db, table: "outbox_messages", finished: "forwarded"}
			q.Queue = outboxstore.New(uow.New(metered{uow.SQLX(db), &q.meter}, dialect.Postgres))
			switch name {
			case "topic filter":
				q.filter = storage.OnlyTopics("topic")
			case "inbox":
				q.Queue = queuetest.Inbox(q.UnitOfWork(), "c")
				q.table = "inbox_stored"
				q.finished = "processed"
				q.column = ", consumer"
				q.value = ", 'c'"
			}

			test(t, q)
		})
	}
}

// insert adds n rows as another process would. key is an SQL expression of the row's number i.
func (q *keyedQueue) insert(on sqlx.Execer, id, key string, n int) {
	_, err := on.Exec(fmt.Sprintf(`INSERT INTO %s (topic, message_id, payload, metadata, ordering_key, due_at %s)
		SELECT 'topic', '%s' || i, 'x', '{}', %s, now() %s FROM generate_series(1, %d) AS i`, q.table, q.column, id, key, q.value, n))
	require.NoError(q.t, err)
}

// insertFinished adds n finished rows without a key. Unlike insert and finish, it leaves no dead index
// entries, which claims read until the server's older write transactions end, even in other databases.
func (q *keyedQueue) insertFinished(id string, n int) {
	_, err := q.db.Exec(fmt.Sprintf(`INSERT INTO %s (topic, message_id, payload, metadata, due_at, state, finished_at %s)
		SELECT 'topic', '%s' || i, 'x', '{}', now(), '%s', now() %s FROM generate_series(1, %d) AS i`, q.table, q.column, id, q.finished, q.value, n))
	require.NoError(q.t, err)
}

// finish finishes the rows that meet the SQL condition.
func (q *keyedQueue) finish(condition string) {
	_, err := q.db.Exec(fmt.Sprintf(`UPDATE %s SET state = '%s', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL
		WHERE %s`, q.table, q.finished, condition))
	require.NoError(q.t, err)
}

// pass claims and finishes rows, and returns their message IDs.
func (q *keyedQueue) pass() (ids []string) {
	claimed, err := q.Claim(q.t.Context(), queuetest.WithOptions(outboxstore.ClaimRequest{Owner: "test", Limit: 50, Lease: time.Minute}, storage.ClaimOptions{Filter: q.filter}))
	require.NoError(q.t, err)
	for _, c := range claimed {
		ids = append(ids, c.Envelope.Message.UUID)
		q.finish(fmt.Sprint("seq = ", c.Lease.Seq))
	}
	return ids
}

// search returns the result of the next pass that searches for ordering keys. With a topic filter,
// claims skip that search for a while after a slow one. Unlike await, search cannot succeed merely
// because the mark has expired after a search has missed the rows.
func (q *keyedQueue) search() []string {
	statements, err := dialect.Postgres.Load("outbox.sql")
	require.NoError(q.t, err)

	var ids []string
	testutil.Eventually(q.t, "a claim that searches for ordering keys", func() bool {
		q.queries = nil
		ids = q.pass()
		return q.filter.SelectsAll() || slices.Contains(q.queries, statements["list_claimable_keys_marked"])
	}, testutil.Every(20*time.Millisecond), testutil.Showing(func() string { return strings.Join(q.queries, "\n") }))
	return ids
}

// await claims until it has n rows.
func (q *keyedQueue) await(n int) (ids []string) {
	testutil.EventuallyNoError(q.t, "the claimed rows", func() error {
		ids = append(ids, q.pass()...)
		if len(ids) < n {
			return fmt.Errorf("claimed only %v, want %d rows", ids, n)
		}
		return nil
	}, testutil.Every(20*time.Millisecond))
	return ids
}

// advance finishes n rows, and makes the store start its searches after them.
func (q *keyedQueue) advance(id, key string, n int) {
	q.insert(q.db, id, key, n)
	q.finish("message_id LIKE '" + id + "%'")
	q.insert(q.db, "last-"+id, "'last'", 1)
	queuetest.Of(q).WakeUp()
	require.Len(q.t, q.pass(), 1)
}

func TestC8_KeyedClaimsSkipRowsThatASnapshotRetains(t *testing.T) {
	eachKeyedQueue(t, func(t *testing.T, q *keyedQueue) {
		report, err := q.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
		require.NoError(t, err)
		defer func() { _ = report.Rollback() }()

		_, err = report.Exec(`SELECT 1`)
		require.NoError(t, err)
		const retained = 6000
		q.advance("old", "'key-' || i % 100", retained)

		cost := func(id string) int {
			q.insert(q.db, id, "'key-7'", 1)
			q.buffers = 0
			require.Equal(t, []string{id + "1"}, q.await(1))
			return q.buffers
		}

		queuetest.Of(q).WakeUp()
		limit := min(cost("full")/2, retained/10)
		requireCheap := func(id string) {
			least := limit
			for try := 0; try < 20 && least >= limit; try++ { // the mark expires once per second
				least = min(least, cost(fmt.Sprint(id, try, "-")))
			}
			require.Less(t, least, limit, "buffers of a claim")
		}

		requireCheap("marked")

		// Statistics that show no unfinished rows must not lead to another plan.
		_, err = q.db.Exec(`ANALYZE ` + q.table)
		require.NoError(t, err)
		requireCheap("analyzed")
	})
}

// Another process has finished the rows with keys, so this queue has never found a key.
func TestC8_KeylessClaimsSkipKeyedRowsThatASnapshotRetains(t *testing.T) {
	onKeyedQueues(t, []string{"outbox", "inbox"}, func(t *testing.T, q *keyedQueue) {
		report, err := q.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
		require.NoError(t, err)
		defer func() { _ = report.Rollback() }()

		_, err = report.Exec(`SELECT 1`)
		require.NoError(t, err)
		const retained, limit = 6000, 600
		q.insert(q.db, "old", "'key-' || i % 100", retained)
		q.finish("true")

		least := limit
		for try := 0; try < 20 && least >= limit; try++ { // the mark expires once per second
			q.insert(q.db, fmt.Sprint("new", try, "-"), "NULL", 1)
			q.buffers = 0
			q.queries = nil
			require.Len(t, q.await(1), 1)
			least = min(least, q.buffers)
		}

		require.Less(t, least, limit, "buffers of a claim")
		statements, err := dialect.Postgres.Load(map[string]string{"inbox_stored": "inbox_sqlqueue.sql", "outbox_messages": "outbox.sql"}[q.table])
		require.NoError(t, err)
		require.True(t, slices.Contains(q.queries, statements["claim_keyless"]) || slices.Contains(q.queries, statements["claim_keyless_one"]))
		require.NotContains(t, q.queries, statements["claim_marked"])
	})
}

func TestB4_C7_RowBelowTheKeyMarkIsNotOvertaken(t *testing.T) {
	eachKeyedQueue(t, func(t *testing.T, q *keyedQueue) {
		late, err := q.db.Beginx()
		require.NoError(t, err)
		defer func() { _ = late.Rollback() }()
		q.insert(late, "late", "'key'", 1)
		q.advance("old", "'key'", 300)
		require.NoError(t, late.Commit())
		q.insert(q.db, "next", "'key'", 1)
		require.Equal(t, []string{"late1", "next1"}, q.await(2))
	})
}

func TestC3_WakeUpFindsRowsBelowTheKeyMark(t *testing.T) {
	eachKeyedQueue(t, func(t *testing.T, q *keyedQueue) {
		late, err := q.db.Beginx()
		require.NoError(t, err)
		defer func() { _ = late.Rollback() }()

		q.insert(late, "late", "'key'", 1)
		q.advance("old", "'key'", 300)
		require.NoError(t, late.Commit())
		queuetest.Of(q).WakeUp()
		require.Equal(t, []string{"late1"}, q.pass())

		// A long transaction of the same store needs no WakeUp.
		require.NoError(t, q.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, err := q.Append(ctx, fixture.Entry("key", 0))
			q.advance("more", "'key'", 300)
			return err
		}))

		require.Equal(t, []string{"key/0"}, q.pass())
	})
}

func TestC3_KeyMarkIncludesTheBacklogOfABusyKey(t *testing.T) {
	eachKeyedQueue(t, func(t *testing.T, q *keyedQueue) {
		q.insert(q.db, "busy", "'busy'", 3)
		_, err := q.db.Exec(`UPDATE ` + q.table + ` SET state = 'leased', lease_token = 'r', lease_owner = 'other', lease_until = now() + interval '1 hour'
			WHERE message_id = 'busy1'`)
		require.NoError(t, err)
		q.advance("old", "'key'", 300)
		q.finish("message_id = 'busy1'")
		require.Equal(t, []string{"busy2", "busy3"}, q.search())
	})
}

func TestC8_KeyedClaimsDoNotReadTheBacklogOfAKey(t *testing.T) {
	for name, due := range map[string]string{"due": "now()", "blocked": "now() + interval '1 day'"} {
		t.Run(name, func(t *testing.T) {
			// A search with a topic filter always reads every unfinished row.
			onKeyedQueues(t, []string{"outbox", "inbox"}, func(t *testing.T, q *keyedQueue) {
				q.insertFinished("old", 300)
				q.insert(q.db, "backlog", "repeat('k', 200)", 3000) // a long key fills more index pages
				q.insertFinished("newer", 300)
				q.insert(q.db, "other", "'other'", 50)
				_, err := q.db.Exec(`UPDATE ` + q.table + ` SET due_at = ` + due + ` WHERE message_id = 'backlog1'`)
				require.NoError(t, err)

				cost := func() int {
					q.buffers = 0
					claimed, err := q.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: 3, PerKey: 1, Lease: time.Minute})
					require.NoError(t, err)
					require.NotEmpty(t, claimed)
					for _, c := range claimed {
						q.finish(fmt.Sprint("seq = ", c.Lease.Seq))
					}
					return q.buffers
				}

				// The minimum excludes the buffers of planning, which the server repeats after a cache invalidation.
				marked := math.MaxInt
				unmarked := math.MaxInt
				for range 4 {
					queuetest.Of(q).WakeUp()
					unmarked = min(unmarked, cost())
					marked = min(marked, cost())
				}

				require.Less(t, marked, unmarked+40, "buffers of a claim")
			})
		})
	}
}

// Another process has added a backlog before the mark. A periodic full claim finds its first rows.
func TestC3_BacklogBeforeTheMarkDrainsWithoutGaps(t *testing.T) {
	eachKeyedQueue(t, func(t *testing.T, q *keyedQueue) {
		q.insert(q.db, "new", "NULL", 1)
		q.await(1)
		q.insert(q.db, "backdated", "NULL", 150)
		_, err := q.db.Exec(`UPDATE ` + q.table + ` SET due_at = now() - interval '1 day' + seq * interval '1 minute' WHERE finished_at IS NULL`)
		require.NoError(t, err)
		require.Len(t, q.await(1), 50)
		require.Len(t, q.pass(), 50)
		require.Len(t, q.pass(), 50)
	})
}

func TestC3_PollsPrepareTheClaimOfTheFirstKeyedMessage(t *testing.T) {
	onKeyedQueues(t, []string{"outbox", "inbox"}, func(t *testing.T, q *keyedQueue) {
		require.Empty(t, q.pass())
		prepared := q.queries
		q.queries = nil
		q.insert(q.db, "first", "'key'", 1)
		require.Len(t, q.pass(), 1)
		require.Subset(t, prepared, q.queries)
	})
}
