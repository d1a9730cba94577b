//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// outboxOf migrates db and returns a unit of work and an outbox on it.
func outboxOf(t *testing.T, db *sql.DB, d dialect.Dialect) (*uow.UnitOfWork, *outboxstore.Store) {
	t.Helper()
	require.NoError(t, migrate.Up(t.Context(), db, d))
	work := uow.New(uow.SQL(db), d)
	return work, outboxstore.New(work)
}

func order(id string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte(id))}
}

// C1: a handler inserts an order, publishes, and refers to the order by LAST_INSERT_ID().
func TestC1_StagingLeavesLastInsertID(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	work, out := outboxOf(t, db, dialect.MySQL)
	execute(t, db, `CREATE TABLE shop (id BIGINT AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 500`)

	for _, batch := range [][]outboxstore.Envelope{{order("1")}, {order("2"), order("3")}} {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			_, err = tx.Exec(`INSERT INTO shop () VALUES ()`)
			require.NoError(t, err)

			_, err = out.Append(ctx, batch...)
			require.NoError(t, err)
			var last, newest int
			require.NoError(t, tx.QueryRow(`SELECT LAST_INSERT_ID(), (SELECT MAX(id) FROM shop)`).Scan(&last, &newest))
			require.Equal(t, newest, last)

			return nil
		}))
	}
}

// C5: two services with separate inboxes can share an outbox.
func TestC5_SharedOutbox(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	_, first := outboxOf(t, db, dialect.MySQL)
	_, second := outboxOf(t, db, dialect.MySQL.WithNames(dialect.Names{Inbox: "b_inbox", Stored: "b_stored", Failures: "b_failures", Version: "b_schema"}))
	for i, store := range []*outboxstore.Store{first, second, first} {
		results, err := store.AppendOwn(t.Context(), order(fmt.Sprint(i)))
		require.NoError(t, err)
		require.Equal(t, outboxstore.Enqueued, results[0].Outcome)
	}
}

// C7: concurrent claims skip each other's locked rows and still fill their batches.
func TestC7_ClaimsAtTheSameTime(t *testing.T) {
	db := openPool(t, servicetest.MySQLDSN(t), 8)
	_, out := outboxOf(t, db, dialect.MySQL)
	execute(t, db, `INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) SELECT i, 'orders', i, 'x', '{}', i FROM `+numbers(5000), `ANALYZE TABLE outbox_messages`)

	for range 5 {
		var claims sync.WaitGroup
		var claimed atomic.Int32
		for range 8 {
			claims.Go(func() {
				rows, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 100, Lease: time.Minute})
				assert.NoError(t, err)
				claimed.Add(int32(len(rows)))
			})
		}

		claims.Wait()
		require.EqualValues(t, 800, claimed.Load())
	}
}

// C3, C7: the rows that a claim reads depend on its limit, not on the backlog of each key.
func TestC3_C7_CostOfABacklog(t *testing.T) {
	backlog := size(20_000, 100_000)
	for _, keys := range []int{1, 500} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			db := openOne(t, servicetest.MySQLDSN(t))
			_, out := outboxOf(t, db, dialect.MySQL)
			execute(t, db, fmt.Sprintf(`INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, ordering_key, lane, due_at)
				SELECT i, 'orders', i, 'x', '{}', i %% %d, i %% %d, i FROM %s`, keys, keys, numbers(backlog)), `ANALYZE TABLE outbox_messages`)

			reader{db}.atMost(t, 100_000, "claim 200", func() error {
				rows, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 200, PerKey: 200, Lease: time.Minute})
				require.Len(t, rows, 200)
				return err
			})

			_, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 5000, PerKey: 5000, Lease: time.Minute})
			require.NoError(t, err, "the servers bound a recursion")
		})
	}
}

// C7, D6: rows with an empty ordering key or a due time in the distant past are counted and claimed. Producers in other
// languages might write them.
func TestC7_D6_OddRows(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	_, out := outboxOf(t, db, dialect.MySQL)
	execute(t, db, `INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, ordering_key, lane, due_at)
		VALUES (1, 'orders', 'a', 'x', '{}', '', '', 0), (2, 'orders', 'b', 'x', '{}', NULL, NULL, -9223372036854775808)`)

	stats, err := out.Stats(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, stats.Pending)

	rows, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 5, Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, rows, 2)
}

// C11: Purge also removes the sequence rows of messages that were deleted right after publishing.
func TestC11_NumbersArePurged(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	_, out := outboxOf(t, db, dialect.MySQL)
	execute(t, db, `INSERT INTO outbox_messages_numbers (id) SELECT i FROM `+numbers(5000))
	_, err := out.Purge(t.Context(), outboxstore.PurgePolicy{})
	require.NoError(t, err)
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM outbox_messages_numbers`))
}
