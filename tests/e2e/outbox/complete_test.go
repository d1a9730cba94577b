//go:build extended

package outbox_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var claimAll = outboxstore.ClaimRequest{Owner: "test", Limit: 100, Lease: time.Hour}

// leaseNew appends an envelope and claims it.
func leaseNew(t *testing.T, store queuetest.Queue, e outboxstore.Envelope) outboxstore.Lease {
	_, err := store.AppendOwn(t.Context(), e)
	require.NoError(t, err)
	claimed, err := store.Claim(t.Context(), claimAll)
	require.NoError(t, err)
	require.Len(t, claimed, 1)
	return claimed[0].Lease
}

func TestC3_CompletionKeepsNoTableScan(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for _, keep := range []bool{true, false} {
		db, _ := fixture.OpenPostgresDSN(t)
		db.SetMaxOpenConns(1) // plans and counters belong to a connection
		db.MustExec(`ALTER TABLE outbox_messages SET (autovacuum_enabled = false)`)
		work := uow.New(uow.SQLX(db), dialect.Postgres)
		store := outboxstore.New(work)
		other := outboxstore.New(work)

		n := 0
		forward := func(store *outboxstore.Store) {
			for range 10 { // the sixth execution caches a plan
				n++
				changed, err := store.Complete(t.Context(), []outboxstore.Lease{leaseNew(t, store, fixture.Entry("key", n))}, keep)
				require.NoError(t, err)
				require.Equal(t, 1, changed)
			}
		}

		const rows = 20_000
		for range 2 {
			db.MustExec(`TRUNCATE outbox_messages`)
			db.MustExec(`VACUUM outbox_messages`)
			forward(store)
			db.MustExec(`INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at)
				SELECT 'later', i, '', '{}', now() + interval '1 hour' FROM generate_series(1, $1::int) AS i`, rows)
			forward(store)
			forward(other) // shares the connection, but has not seen the small table
		}

		var scanned, labels int
		require.NoError(t, db.Get(&labels, `SELECT count(*) FROM pg_prepared_statements WHERE statement LIKE '%*/'`))
		require.Equal(t, 3, labels, "statements for a large table")

		require.NoError(t, db.Get(&scanned, `SELECT pg_stat_get_tuples_returned(oid) + pg_stat_get_xact_tuples_returned(oid)
			FROM pg_class WHERE oid = 'outbox_messages'::regclass`))
		require.Less(t, scanned, rows, "rows that table scans have read")
	}
}

// The application's transaction has read a row that was changed since. It fails if a serializable
// transaction has also read the part of the queue into which it inserts.
func TestC3_ClaimsCauseNoSerializationFailure(t *testing.T) {
	t.Parallel()
	_, dsn := fixture.OpenPostgresDSN(t)
	db := fixture.OpenPlain(t, fixture.WithParameter(t, dsn, "options", "-c default_transaction_isolation=serializable"))
	db.MustExec(`CREATE TABLE stock AS SELECT 0 AS n`)
	outbox := fixture.NewOutbox(db)
	queue := queuetest.Inbox(outbox.UnitOfWork(), "c")

	type joiningQueue interface {
		queuetest.Queue
		AppendTx(ctx context.Context, tx any, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
	}
	for _, store := range []joiningQueue{outbox, queue} {
		lease := leaseNew(t, store, fixture.Entry("", 1))
		tx := db.MustBegin()
		t.Cleanup(func() { _ = tx.Rollback() })
		tx.MustExec(`SELECT n FROM stock`)
		db.MustExec(`UPDATE stock SET n = n + 1`)

		_, err := store.Claim(t.Context(), queuetest.WithOptions(claimAll, storage.ClaimOptions{Speculative: true}))
		require.NoError(t, err)
		if store == outbox {
			_, err = store.Complete(t.Context(), []outboxstore.Lease{lease}, true)
			require.NoError(t, err)
		}

		_, err = store.AppendTx(t.Context(), tx, fixture.Entry("", 2))
		require.NoError(t, err)
		require.NoError(t, tx.Commit())
	}
}

func TestC4_FailedCompletionIsRepeatedInATransaction(t *testing.T) {
	t.Parallel()

	const allowed = `(%sstate <> 'forwarded' OR current_setting('enable_seqscan') = 'off')`
	for _, failure := range []string{
		`ALTER TABLE outbox_messages ADD CHECK ` + fmt.Sprintf(allowed, ""),
		// The commit fails after the statement has returned its rows.
		`CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'planned'; END $$;
		CREATE CONSTRAINT TRIGGER fail AFTER UPDATE ON outbox_messages INITIALLY DEFERRED
		FOR EACH ROW WHEN (NOT ` + fmt.Sprintf(allowed, "NEW.") + `) EXECUTE FUNCTION fail()`,
	} {
		db, _ := fixture.OpenPostgresDSN(t)
		db.MustExec(failure)
		store := fixture.NewOutbox(db)
		n, err := store.Complete(t.Context(), []outboxstore.Lease{leaseNew(t, store, fixture.Entry("", 1))}, true)
		require.NoError(t, err)
		require.Equal(t, 1, n)

		fixture.RequireRows(t, db, "outbox_messages WHERE state = 'forwarded'", 1)
	}
}

func TestC4_CompletionPassesAFullPool(t *testing.T) {
	t.Parallel()

	db, _ := fixture.OpenPostgresDSN(t)
	db.SetMaxOpenConns(1)
	store := fixture.NewOutbox(db)
	lease := leaseNew(t, store, fixture.Entry("", 1))
	conn, err := db.Conn(t.Context())
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()

	n, err := store.Complete(connpool.ForLease(t.Context(), time.Second), []outboxstore.Lease{lease}, true)
	require.NoError(t, err)
	require.Equal(t, 1, n)
}
