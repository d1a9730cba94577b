package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C5, B7: thousands of messages die at once, and are replayed before the planner has heard of them. Not
// every one is compared with every other.
func TestC5_B7_ManyDeadRowsAreChangedAtOnce(t *testing.T) {
	db, _ := openPostgresDSN(t)
	const dead = 1000
	for _, c := range []struct{ file, table, columns, values string }{
		{"outbox.sql", "outbox_messages", "", ""}, {"dead.sql", "inbox_stored", "consumer, ", "'billing', "},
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

	for name, file := range map[string]string{"requeue": "outbox.sql", "discard": "outbox.sql", "replay": "dead.sql", "discard_dead": "dead.sql"} {
		queries, err := dialect.Postgres.Queries(file)
		require.NoError(t, err)
		plan := explain(t, db, queries[name], numbers)
		require.LessOrEqual(t, plan.compared, 10.*dead, name)
	}
}

// A claim is planned once a connection: to plan it costs as much as to claim some hundred rows.
func TestClaimsArePlannedOnce(t *testing.T) {
	testutil.NeedsPostgres(t, 14, "counting plans")
	db, _ := openPostgresDSN(t)
	db.SetMaxOpenConns(1)
	s := outboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres))
	for range 10 {
		_, err := s.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 10, Lease: time.Minute})
		require.NoError(t, err)
	}
	var planned []int // each time anew
	require.NoError(t, db.Select(&planned, `SELECT custom_plans FROM pg_prepared_statements WHERE statement LIKE '%claimed AS%'`))
	require.Equal(t, []int{0}, planned)
}

// plan is what EXPLAIN ANALYZE says of a statement.
type plan struct {
	rows, buffers float64
	compared      float64 // pairs of rows that a join looked at in vain
	sequential    []string
	by            map[string]float64 // rows by index
}

// explain runs a statement, tells what it read, and takes back what it did.
func explain(t *testing.T, db *sqlx.DB, statement string, args ...any) plan {
	t.Helper()
	return explainAfter(t, db, `SELECT 1`, statement, args...)
}

// explainAfter is for a statement that another one comes before.
func explainAfter(t *testing.T, db *sqlx.DB, before, statement string, args ...any) plan {
	t.Helper()
	var text string
	work := uow.New(uow.SQLX(db), dialect.Postgres)
	require.ErrorIs(t, work.Do(t.Context(), func(ctx context.Context) error {
		tx, err := uow.Tx[*sqlx.Tx](ctx)
		require.NoError(t, err)
		_, err = tx.ExecContext(ctx, before)
		require.NoError(t, err)
		require.NoError(t, tx.GetContext(ctx, &text, "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) "+statement, args...))
		return errUndo
	}), errUndo)
	var answer []struct{ Plan planNode }
	require.NoError(t, json.Unmarshal([]byte(text), &answer))
	p := plan{by: map[string]float64{}, buffers: answer[0].Plan.Hit + answer[0].Plan.Read}
	p.add(answer[0].Plan)
	return p
}

var errUndo = errors.New("undo")

type planNode struct {
	Type     string  `json:"Node Type"`
	Relation string  `json:"Relation Name"`
	Index    string  `json:"Index Name"`
	Rows     float64 `json:"Actual Rows"`
	Loops    float64 `json:"Actual Loops"`
	Filtered float64 `json:"Rows Removed by Filter"`
	Unjoined float64 `json:"Rows Removed by Join Filter"`
	Hit      float64 `json:"Shared Hit Blocks"`
	Read     float64 `json:"Shared Read Blocks"`
	Plans    []planNode
}

func (p *plan) add(n planNode) {
	p.compared += n.Unjoined * n.Loops
	if n.Loops > 0 {
		switch {
		case n.Type == "Seq Scan":
			p.sequential = append(p.sequential, n.Relation)
		case strings.Contains(n.Type, "Scan") && (n.Index != "" || n.Relation != ""):
			read := (n.Rows + n.Filtered) * n.Loops
			p.rows += read
			p.by[n.Type+" "+n.Index] += read
		}
	}
	for _, child := range n.Plans {
		p.add(child)
	}
}

// C8: a writing transaction stands open in the same database, and holds back the removal of dead
// entries. Forwarding goes on, and what a claim reads does not grow with what was forwarded since.
func TestC8_OpenTransactionDelaysNothing(t *testing.T) {
	db, _ := openPostgresDSN(t)
	store, n := newOutbox(db), size(10_000, 300_000)
	open, err := db.Beginx()
	require.NoError(t, err)
	defer func() { _ = open.Rollback() }()
	_, err = open.Exec(`INSERT INTO effects (consumer, message_id) VALUES ('open', 'open')`)
	require.NoError(t, err)
	_, err = db.Exec(`ALTER TABLE outbox_messages SET (autovacuum_enabled = false)`) // it could do nothing here, and its ANALYZE comes when it likes
	require.NoError(t, err)

	queries, err := dialect.Postgres.Queries("outbox.sql")
	require.NoError(t, err)
	broker := &fake.Publisher{}
	source := &marking{Source: store}
	stop := forwarding(t, source, broker, outboxstore.ForwarderConfig{})
	pass := func(n int) {
		t.Helper()
		published := broker.Count()
		var batch []outboxstore.Envelope
		for i := range n {
			batch = append(batch, entry("", published+i))
		}
		_, err := store.AppendOwn(t.Context(), batch...)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return broker.Count() == published+n }, wait, time.Millisecond, "forwarding stands still")
	}
	for range n / 1000 {
		pass(1000)
	}
	time.Sleep(1100 * time.Millisecond) // longer than the mark lags behind the newest row that was seen
	pass(1)
	requireForwarded(t, store)
	_, err = db.Exec(`ANALYZE outbox_messages`)
	require.NoError(t, err)
	// What the running forwarder asks for, most of the time, and what it asks for once a second.
	mark := source.newest.Load() - time.Second.Microseconds()
	near := explain(t, db, queries["claim_marked"], "o", "r", 60_000_000, 200, 50, "", 1000, mark, false, 16<<20, math.MinInt64).buffers
	full := explain(t, db, queries["claim_marked"], "o", "r", 60_000_000, 200, 50, "", 1000, int64(-1)<<56, true, 16<<20, math.MinInt64).buffers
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
