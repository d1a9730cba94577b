//go:build extended

package outbox_test

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C5, B7: replaying or discarding many dead messages does not use a quadratic join, even with stale planner statistics.
func TestC5_B7_ManyDeadRowsAreChangedAtOnce(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	const dead = 1000
	for _, c := range []struct{ table, columns, values string }{
		{"outbox_messages", "", ""}, {"inbox_stored", "consumer, ", "'billing', "},
	} {
		_, err := db.Exec(fmt.Sprintf(`ALTER TABLE %[1]s SET (autovacuum_enabled = false);
			INSERT INTO %[1]s (%[2]stopic, message_id, payload, metadata, due_at) SELECT %[3]s'topic', 'w' || i, 'x', '{}', now() FROM generate_series(1, 15) AS i;
			ANALYZE %[1]s;
			INSERT INTO %[1]s (%[2]stopic, message_id, payload, metadata, due_at, state, last_error, finished_at)
			SELECT %[3]s'topic', i, 'x', '{}', now(), 'dead', 'e', now() FROM generate_series(1, %[4]d) AS i`, c.table, c.columns, c.values, dead))
		require.NoError(t, err)
	}

	_, err := db.Exec(`INSERT INTO inbox_messages (state, consumer, message_id) SELECT 'a', consumer, message_id FROM inbox_stored`)
	require.NoError(t, err)
	var numbers string
	require.NoError(t, db.Get(&numbers, `SELECT json_agg(seq) FROM outbox_messages WHERE state = 'dead'`)) // the same in both tables

	var records string
	require.NoError(t, db.Get(&records, `SELECT json_agg(json_build_object('seq', seq, 'broker', 0)) FROM inbox_stored WHERE state = 'dead'`))

	for _, s := range []struct{ file, name, rows string }{
		{file: "outbox.sql", name: "requeue_dead_rows", rows: numbers},
		{file: "outbox.sql", name: "discard_dead_rows", rows: numbers},
		{file: "inbox_retries.sql", name: "replay_stored_rows", rows: records},
		{file: "inbox_record.sql", name: "discard_dead", rows: numbers},
	} {
		queries, err := dialect.Postgres.Queries(s.file)
		require.NoError(t, err)
		plan := fixture.Explain(t, db, queries[s.name], s.rows)
		require.LessOrEqual(t, plan.Compared, 10.*dead, s.name)
	}
}

// The claim statement is planned once per connection, because planning costs as much as claiming a few hundred rows.
func TestClaimsArePlannedOnce(t *testing.T) {
	servicetest.NeedsPostgres(t, 14, "counting plans")
	db, _ := fixture.OpenPostgresDSN(t)
	db.SetMaxOpenConns(1)

	s := outboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres))
	for range 10 {
		_, err := s.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 10, Lease: time.Minute})
		require.NoError(t, err)
	}

	var planned []int // number of executions that were planned individually
	require.NoError(t, db.Select(&planned, `SELECT custom_plans FROM pg_prepared_statements WHERE statement LIKE '%claimed AS%'`))
	require.Equal(t, []int{0}, planned)
}

// C8: an open write transaction prevents the removal of dead tuples. Forwarding continues, and the cost of a claim does
// not grow with the number of forwarded messages.
func TestC8_OpenTransactionDelaysNothing(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	store := fixture.NewOutbox(db)
	n := fixture.Size(10_000, 300_000)
	open, err := db.Beginx()
	require.NoError(t, err)
	defer func() { _ = open.Rollback() }()

	_, err = open.Exec(`INSERT INTO effects (consumer, message_id) VALUES ('open', 'open')`)
	require.NoError(t, err)
	_, err = db.Exec(`ALTER TABLE outbox_messages SET (autovacuum_enabled = false)`) // autovacuum could remove nothing, and would run ANALYZE unpredictably
	require.NoError(t, err)

	queries, err := dialect.Postgres.Queries("outbox.sql")
	require.NoError(t, err)
	broker := &fake.Publisher{}
	source := &marking{Source: store}
	stop := fixture.StartForwarder(t, source, broker, outboxstore.ForwarderConfig{})

	pass := func(n int) {
		t.Helper()

		published := broker.Count()
		var batch []outboxstore.Envelope
		for i := range n {
			batch = append(batch, fixture.Entry("", published+i))
		}

		_, err := store.AppendOwn(t.Context(), batch...)
		require.NoError(t, err)
		testutil.EventuallyEqual(t, "the forwarded messages", published+n, broker.Count, testutil.Every(time.Millisecond))
	}

	for range n / 1000 {
		pass(1000)
	}

	time.Sleep(1100 * time.Millisecond) // the mark lags one second behind the newest claimed row
	pass(1)
	fixture.RequireForwarded(t, store)
	_, err = db.Exec(`ANALYZE outbox_messages`)
	require.NoError(t, err)

	// Compare the forwarder's usual claim, which starts at the mark, with the full claim that it runs once a second.
	mark := source.newest.Load() - time.Second.Microseconds()
	near := fixture.Explain(t, db, queries["claim_marked"], "o", "r", 60_000_000, 200, 50, "", 1000, mark, false, 16<<20, math.MinInt64).Buffers
	full := fixture.Explain(t, db, queries["claim_marked"], "o", "r", 60_000_000, 200, 50, "", 1000, int64(-1)<<56, true, 16<<20, math.MinInt64).Buffers
	stop()

	t.Logf("a claim by the mark reads %.0f buffers, one from the beginning %.0f", near, full)
	require.Less(t, 2*near, full, "a claim steps over what was forwarded")

	require.NoError(t, open.Commit())
	require.Len(t, broker.IDs(), n+1)
}

// marking remembers the due time of the newest row that was claimed, as the store does.
type marking struct {
	outboxstore.Source
	newest atomic.Int64
}

func (m *marking) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := m.Source.Claim(ctx, r)
	for _, c := range claimed {
		m.newest.Store(max(m.newest.Load(), c.Envelope.DueAt.UnixMicro()))
	}
	return claimed, err
}
