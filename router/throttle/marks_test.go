package throttle

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// markedDB is a PostgreSQL database that counts the buffers of its claims.
type markedDB struct {
	uow.Beginner
	t       *testing.T
	db      *sql.DB
	buffers int
}

// markedTemplate has the library's tables, including the throttle's.
var markedTemplate = servicetest.Template{Prepare: func(db *sql.DB) error {
	if err := migrate.Up(context.Background(), db, dialect.Postgres); err != nil {
		return err
	}
	return migrate.Throttle(context.Background(), db, dialect.Postgres)
}}

func newMarkedDB(t *testing.T) *markedDB {
	db, err := sql.Open("postgres", markedTemplate.Copy(t))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return &markedDB{Beginner: uow.SQL(db), t: t, db: db}
}

type countedTx struct {
	uow.Conn
	buffers *int
}

func (d *markedDB) Begin(ctx context.Context, options sql.TxOptions) (uow.Conn, error) {
	conn, err := d.Beginner.Begin(ctx, options)
	if err != nil {
		return nil, err
	}
	tx := countedTx{conn, &d.buffers}
	return tx, tx.count(ctx, -1)
}

func (tx countedTx) Commit(ctx context.Context) error {
	return errors.Join(tx.count(ctx, 1), tx.Conn.Commit(ctx))
}

// count adds or subtracts the session's counter, which can include earlier transactions.
func (tx countedTx) count(ctx context.Context, sign int) error {
	var n int
	err := tx.Native().(*sql.Tx).QueryRowContext(ctx,
		`SELECT sum(pg_stat_get_xact_blocks_fetched(oid)) FROM pg_class WHERE relname LIKE 'inbox_stored%'`).Scan(&n)
	*tx.buffers += sign * n
	return err
}

func (d *markedDB) exec(format string, args ...any) {
	_, err := d.db.Exec(fmt.Sprintf(format, args...))
	require.NoError(d.t, err)
}

// insert adds n rows. columns holds their tenant, ordering key and due time, as SQL expressions of the row's number i.
func (d *markedDB) insert(consumer, id string, n int, columns string) {
	d.exec(`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, tenant_id, ordering_key, due_at)
		SELECT '%s', '', '%s' || i, '', '{}', %s FROM generate_series(1, %d) AS i`, consumer, id, columns, n)
}

func (d *markedDB) finish(condition string) {
	d.exec(`UPDATE inbox_stored SET state = 'processed', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL
		WHERE state = 'leased' AND %s`, condition)
}

// replica is a gate whose mark never expires. The mark 0 requests a full claim.
type replica struct {
	*gate
	t      *testing.T
	mark   int64
	lagged int64 // if set, the mark lags one claim behind
	lease  time.Duration
}

func (d *markedDB) replica(cfg Config, search searchBudget) *replica {
	return &replica{t: d.t, lease: time.Hour, gate: &gate{
		cfg: cfg, queue: cfg.Consumer, db: sqlrun.New(uow.New(d, dialect.Postgres), "throttle.sql"), budget: search, sortsLikeGo: true,
		countReachedLimit: func(context.Context, string) {}, slotWaiters: new(atomic.Int32), keyCursors: map[string]keyCursor{},
	}}
}

// start runs a claim, and returns the IDs of its messages.
func (r *replica) start(workers int) (started []string) {
	ids := map[int64]string{}
	seqs, err := r.Claim(r.t.Context(), storage.GateClaim{
		Owner: "owner", LeaseToken: "token", Lease: r.lease, FreeWorkers: workers,
		AdvanceMark: func(now int64) (from int64, full bool) {
			from = r.mark
			r.mark = now
			if r.lagged != 0 {
				current := from
				from = min(current, r.lagged)
				r.lagged = max(current, 1)
			}
			return from, from == 0
		},
		ScanRow: func(scan func(...any) error) (seq int64, err error) {
			id := ""
			x := new(any)
			err = scan(x, &seq, x, &id, x, x, x, x, x, x, x, x, x, x, x, x, x, x)
			ids[seq] = id
			return seq, err
		},
	})
	require.NoError(r.t, err)

	for _, seq := range seqs {
		started = append(started, ids[seq])
	}

	return started
}

// Two consumers get the same messages. One of them uses marks, and the other runs only full claims.
func TestB18_MarkedClaimsMatchFullClaims(t *testing.T) {
	for seed, search := range []searchBudget{defaultBudget, {tenants: 3, keys: 2, emptyReads: 2}} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()

			d := newMarkedDB(t)
			random := rand.New(rand.NewPCG(uint64(seed), 0))

			var marked, full [2]*replica
			for i, lease := range []time.Duration{time.Hour, 24 * time.Hour} {
				cfg := Config{Consumer: "marked", Total: Rule{Running: 7}, PerTenant: func(string) Rule { return Rule{Running: 3} }}
				marked[i] = d.replica(cfg, search)
				cfg.Consumer = "full"
				full[i] = d.replica(cfg, search)
				marked[i].lease = lease
				full[i].sortsLikeGo = false
			}

			pick := func(values ...string) string { return values[random.IntN(len(values))] }
			starts := 0
			for step := range 200 {
				switch i := random.IntN(2); pick("insert", "finish", "claim", "claim") {
				case "insert":
					due := pick("now()", "now()", "now()", "now() + interval '1 day'", "backdated")
					if due == "backdated" {
						due = fmt.Sprintf("to_timestamp(%d)", 1000-step)
						marked[0].mark = int64(1000-step) * 1e6
						marked[1].mark = int64(1000-step) * 1e6
					}

					columns := fmt.Sprintf("'%s', %s, %s", pick("", "a", "a ", "B", "c", "ü", "я"), pick("NULL", "NULL", fmt.Sprint(step/20)), due)
					n := []int{1, 1, 1, 2, 3, 20}[random.IntN(6)]
					d.insert("marked", fmt.Sprint(step, "-"), n, columns)
					d.insert("full", fmt.Sprint(step, "-"), n, columns)

				case "finish":
					d.finish(pick("true", "true", "tenant_id < 'b'"))

				case "claim":
					full[i].mark = 0
					want := full[i].start(4)
					require.Equal(t, want, marked[i].start(4), "step %d", step)
					starts += len(want)
				}
			}

			require.Greater(t, starts, 50)
		})
	}
}

func TestC3_ThrottledClaimChecksFewKeysOfABurst(t *testing.T) {
	d := newMarkedDB(t)
	r := d.replica(Config{Consumer: "c"}, defaultBudget)
	require.Empty(t, r.start(1))
	const keys = 120
	d.insert("c", "m", keys, "'a', i, now()")
	d.buffers = 0
	require.Len(t, r.start(1), 1)
	require.Less(t, d.buffers, keys)
}

func TestC8_ThrottledClaimDoesNotRecheckTheKeysOfWaitingTenants(t *testing.T) {
	cost := func(key string) int {
		d := newMarkedDB(t)
		d.insert("c", "m", 100, "i, "+key+", now()")
		r := d.replica(Config{Consumer: "c"}, defaultBudget)
		for range 2 {
			d.buffers = 0
			require.Len(t, r.start(1), 1)
		}
		return d.buffers
	}

	require.Less(t, cost("i"), cost("NULL")+100)
}

func TestB18_MarkedClaimCountsTheLeasesOfTheRetryQueue(t *testing.T) {
	d := newMarkedDB(t)
	cfg := Config{Consumer: "c", Total: Rule{Running: 2}}
	accepted := d.replica(cfg, defaultBudget)
	retries := d.replica(cfg, defaultBudget)

	retries.queue = rowformat.RetryQueue("c")
	require.Empty(t, accepted.start(4))

	d.insert(retries.queue, "retry", 1, "'a', NULL, now()")
	d.insert("c", "new", 3, "'a', NULL, now()")
	require.Len(t, retries.start(4), 1)
	require.Len(t, accepted.start(4), 1)
	require.Empty(t, accepted.start(4))
}

func TestMarksSkipNothingAfterTheLastRangeOfAnArgument(t *testing.T) {
	var m marks
	m.rewind(0)
	m.recordPage("", nil, true, 100)
	for i := range maxRanges {
		m.ensureRanges(fmt.Sprint(1000 + i))
	}
	require.Equal(t, tenantRange{Tenant: "1254", Due: 100}, m.rangesFrom("")[maxRanges-1])
	require.Equal(t, tenantRange{Tenant: "1255", Due: 100, Others: 100}, m.rangesFrom("1000")[maxRanges-1])
}

func TestB18_RowBeforeTheMarksIsFoundAndNotOvertaken(t *testing.T) {
	d := newMarkedDB(t)
	r := d.replica(Config{Consumer: "c"}, defaultBudget)
	require.Empty(t, r.start(4))
	d.insert("c", "late", 1, "'a', 'k', '-infinity'")
	d.insert("c", "next", 1, "'a', 'k', now()")
	require.Empty(t, r.start(4))
	r.mark = 0
	require.Equal(t, []string{"late1"}, r.start(4))
}

func TestB18_ClaimPassesLockedRowsWithOrderingKeys(t *testing.T) {
	d := newMarkedDB(t)
	d.insert("c", "m", 6, "'a', i, now()")
	tx, err := d.db.Begin()
	require.NoError(t, err)
	defer func() { _ = tx.Rollback() }()
	_, err = tx.Exec("SELECT FROM inbox_stored WHERE message_id < 'm5' FOR UPDATE")
	require.NoError(t, err)
	require.Equal(t, []string{"m5"}, d.replica(Config{Consumer: "c"}, defaultBudget).start(1))
}
