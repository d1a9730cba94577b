package outbox_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C3, C4, C7, D1: the store matches a model under random sequences of operations. No row is lost, claimed in violation
// of a guarantee, or stuck in any state.
func TestC3_C4_C7_D1_StateMachine(t *testing.T) {
	t.Parallel()

	require.NoError(t, flag.Set("rapid.steps", fmt.Sprint(fixture.Size(40, 100))))
	t.Run("sqlite", func(t *testing.T) {
		checkModel(t, fixture.OpenSQLite(t), dialect.SQLite, "0", fixture.Size(6, 200)) // SQLite in Go is slow under the race detector
	})

	t.Run("postgres", func(t *testing.T) {
		db := fixture.OpenPlain(t, servicetest.PostgresDSN(t))
		d := dialect.Postgres.WithNames(dialect.Names{Schema: "other", Outbox: "outgoing"})
		_, err := db.Exec("CREATE SCHEMA other")
		require.NoError(t, err)
		require.NoError(t, migrate.Up(t.Context(), db.DB, d))
		checkModel(t, db, d, "now() - interval '2 hours'", fixture.Size(15, 1000))
	})
}

func checkModel(t *testing.T, db *sqlx.DB, d dialect.Dialect, past string, checks int) {
	require.NoError(t, flag.Set("rapid.checks", fmt.Sprint(checks)))

	rapid.Check(t, func(t *rapid.T) {
		work := uow.New(uow.SQLX(db), d)
		m := &model{work: work, store: outboxstore.New(work), db: db, table: d.Names().Rewrite("outbox_messages"), past: past, rows: map[string]*modelRow{}}
		m.sql(t, "DELETE FROM %s")

		if rapid.IntRange(0, 2).Draw(t, "scheduled keys") == 0 {
			m.crowd(t)
		}

		t.Repeat(map[string]func(*rapid.T){
			"":           m.compare,
			"append":     m.append,
			"rollback":   m.rollback,
			"claim":      m.claim,
			"claim more": m.claim,
			"complete":   m.complete,
			"release":    m.release,
			"reject":     m.reject,
			"renew":      m.renew,
			"crash":      m.expire,
			"time":       m.pass,
			"requeue":    m.requeue,
			"edit":       m.edit,
			"republish":  m.republish,
			"find":       m.find,
			"discard":    m.discard,
			"purge":      m.purge,
		})

		m.exit(t)
	})
}

type model struct {
	work  *uow.UnitOfWork
	store *outboxstore.Store
	db    *sqlx.DB
	table string
	past  string // SQL expression for a time more than an hour ago

	rows   map[string]*modelRow // by message id
	leases []outboxstore.Lease  // every lease issued so far
}

var modelTopics = []string{"orders", "orders.eu", "Orders", "mail", "orders"}

// modelPayloads includes nil and empty, which Kafka distinguishes.
var modelPayloads = []message.Payload{nil, {}, {0}, []byte("text")}

// modelFilter is a forwarder's topic filter, with the model's topics that it selects.
type modelFilter struct {
	filter storage.TopicFilter
	topics []string
}

var modelFilters = []modelFilter{
	{storage.TopicFilter{}, modelTopics},
	{storage.OnlyTopics("orders"), []string{"orders"}},
	{storage.OnlyTopics("orders*", "mail"), []string{"orders", "orders.eu", "mail"}},
	{storage.ExceptTopics("orders.*", "mail"), []string{"orders", "Orders"}},
}

type modelRow struct {
	id, key, topic      string
	payload             message.Payload
	seq                 int64
	state               outboxstore.State
	due                 bool // for pending rows
	expired             bool // for leased rows
	receipt, lastError  string
	attempt, rejections int
}

func (r *modelRow) unfinished() bool {
	return r.state == outboxstore.Pending || r.state == outboxstore.Leased
}

func (r *modelRow) free() bool {
	return (r.state == outboxstore.Pending && r.due) || (r.state == outboxstore.Leased && r.expired)
}

func (m *model) sql(t *rapid.T, statement string, args ...any) {
	_, err := m.db.Exec(strings.ReplaceAll(strings.ReplaceAll(statement, "%s", m.table), "%p", m.past), args...)
	require.NoError(t, err)
}

// crowd adds more scheduled ordering keys than a claim statement scans. They must change no result.
// Their negative sequence numbers keep them out of the model's lists.
func (m *model) crowd(t *rapid.T) {
	never := "'2200-01-01'::timestamptz"
	if m.work.Dialect().Name == dialect.SQLite.Name {
		never = "7e15"
	}
	m.sql(t, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001)
		INSERT INTO %s (seq, topic, message_id, ordering_key, payload, metadata, due_at) SELECT -i, 'orders', 'c' || i, 'c' || i, '', '{}', `+never+` FROM n`)
}

// ordered returns the rows sorted by sequence number.
func (m *model) ordered() []*modelRow {
	return slices.SortedFunc(maps.Values(m.rows), func(a, b *modelRow) int { return cmp.Compare(a.seq, b.seq) })
}

// compare checks every row of the table against the model.
func (m *model) compare(t *rapid.T) {
	listed, err := m.store.List(context.Background(), outboxstore.Filter{Limit: outboxstore.MaxPage})
	require.NoError(t, err)
	want := m.ordered()
	require.Len(t, listed, len(want))

	for i, row := range listed {
		w := want[i]
		require.Equal(t,
			[]any{w.id, w.seq, w.key, w.state, w.attempt, w.rejections, w.lastError},
			[]any{row.Envelope.Message.UUID, row.Seq, row.Envelope.OrderingKey, row.State, row.Attempt, row.Rejections, row.LastError})
	}
}

func (m *model) envelopes(t *rapid.T) []outboxstore.Envelope {
	batch := make([]outboxstore.Envelope, rapid.IntRange(1, 6).Draw(t, "envelopes"))
	for i := range batch {
		n := rapid.IntRange(0, 60).Draw(t, "id")
		batch[i] = outboxstore.Envelope{Topic: modelTopics[n%len(modelTopics)], Message: message.NewMessage(fmt.Sprintf("m%02d", n), rapid.SampledFrom(modelPayloads).Draw(t, "payload"))}
		if n%4 != 0 {
			batch[i].OrderingKey = fmt.Sprint("k", n%3)
		}
		if rapid.IntRange(0, 4).Draw(t, "delay") == 0 {
			batch[i].DueAt = time.Now().Add(time.Hour)
		}
	}

	return batch
}

func (m *model) append(t *rapid.T) {
	batch := m.envelopes(t)
	results, err := m.store.AppendOwn(context.Background(), batch...)
	require.Len(t, results, len(batch), "%v", err)

	var wantErr error
	for i, e := range batch {
		id := e.Message.UUID
		if row := m.rows[id]; row != nil {
			conflicts := !bytes.Equal(row.payload, e.Message.Payload)
			if conflicts {
				wantErr = outboxstore.ErrConflict
			}

			require.Equal(t, outboxstore.AlreadyEnqueued, results[i].Outcome)
			require.Equal(t, row.seq, results[i].Seq)
			require.Equal(t, conflicts, results[i].Conflict)
			continue
		}

		require.Equal(t, outboxstore.Enqueued, results[i].Outcome)
		require.Greater(t, results[i].Seq, m.newest(), "a new row is the last one")

		m.rows[id] = &modelRow{id: id, key: e.OrderingKey, topic: e.Topic, payload: e.Message.Payload, seq: results[i].Seq, state: outboxstore.Pending, due: e.DueAt.IsZero()}
	}

	require.ErrorIs(t, err, wantErr)
}

// newest returns the highest sequence number in the table.
func (m *model) newest() (seq int64) {
	for _, row := range m.rows {
		seq = max(seq, row.seq)
	}
	return seq
}

func (m *model) rollback(t *rapid.T) {
	batch := m.envelopes(t)
	require.ErrorIs(t, m.work.Do(context.Background(), func(ctx context.Context) error {
		_, err := m.store.Append(ctx, batch...)
		if !errors.Is(err, outboxstore.ErrConflict) {
			require.NoError(t, err)
		}
		return fixture.ErrPlanned
	}), fixture.ErrPlanned)
}

func (m *model) claim(t *rapid.T) {
	limit := rapid.IntRange(1, 12).Draw(t, "limit")
	perKey := rapid.IntRange(1, 5).Draw(t, "per key")
	store, whole := m.store, rapid.Bool().Draw(t, "another process")
	if whole { // a new store has no mark yet, so it considers all rows
		store = outboxstore.New(m.work)
	}
	m.take(t, store, limit, perKey, whole, modelFilters[max(0, rapid.IntRange(-2, len(modelFilters)-1).Draw(t, "filter"))])
}

func (m *model) take(t *rapid.T, store *outboxstore.Store, limit, perKey int, whole bool, filter modelFilter) []outboxstore.Lease {
	opts := storage.ClaimOptions{Filter: filter.filter}
	claimed, err := store.Claim(context.Background(), queuetest.WithOptions(outboxstore.ClaimRequest{Owner: "o", Limit: limit, PerKey: min(perKey, limit), Lease: time.Hour}, opts))
	require.NoError(t, err)

	// A free row is claimable if it has no key, or if all earlier unfinished rows of its key are free too.
	may := map[int64]*modelRow{}
	lanes := map[string][]int64{}
	closed := map[string]bool{}
	for _, row := range m.ordered() {
		free := row.free() && slices.Contains(filter.topics, row.topic)
		switch {
		case !row.unfinished():
		case row.key == "" && free:
			may[row.seq] = row
		case row.key == "":
		case closed[row.key] || !free || len(lanes[row.key]) == min(perKey, limit):
			closed[row.key] = true
		default:
			may[row.seq] = row
			lanes[row.key] = append(lanes[row.key], row.seq)
		}
	}

	require.LessOrEqual(t, len(claimed), limit)
	if whole {
		require.Len(t, claimed, min(limit, len(may)), "everything that may be claimed is")
	}

	var leases []outboxstore.Lease
	place := map[string]int{}
	for i, c := range claimed {
		row := may[c.Lease.Seq]
		require.NotNil(t, row, "row %d may not be claimed", c.Lease.Seq)
		require.Equal(t, row.id, c.Envelope.Message.UUID)
		require.Equal(t, row.payload, c.Envelope.Message.Payload)

		if row.key != "" {
			require.Equal(t, lanes[row.key][place[row.key]], c.Lease.Seq, "key %s has a gap or is out of order", row.key)
			place[row.key]++
		} else if i > 0 && claimed[i-1].Envelope.OrderingKey == "" {
			before := claimed[i-1]
			require.False(t, before.Envelope.DueAt.After(c.Envelope.DueAt), "out of order of due time")
		}

		for _, old := range m.leases {
			require.NotEqual(t, old.Receipt, c.Lease.Receipt, "a receipt is used again")
		}

		row.state = outboxstore.Leased
		row.receipt = c.Lease.Receipt
		row.expired = false
		row.attempt++
		require.Equal(t, row.attempt, c.Attempt)
		require.Equal(t, row.rejections, c.Rejections)

		leases = append(leases, c.Lease)
	}

	m.leases = append(m.leases, leases...)
	return leases
}
