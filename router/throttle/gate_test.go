package throttle

import (
	"database/sql"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A search that exceeds its budget must continue promptly until no message can start, and must then slow down.
func TestB18_SearchContinuesUntilNothingCanStart(t *testing.T) {
	db, err := sql.Open("sqlite", t.TempDir()+"/test.db?_txlock=immediate&_pragma=synchronous(off)")
	require.NoError(t, err)
	defer db.Close()

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	require.NoError(t, migrate.Throttle(t.Context(), db, dialect.SQLite))
	runner := sqlrun.New(uow.New(uow.SQL(db), dialect.SQLite), "throttle.sql")

	// A row is a tenant's letter. With a digit, it has an ordering key. With "!", it is scheduled.
	blocked := func(key string) string { return key + "! " + strings.Repeat(key+" ", 2*spareRows) }
	for name, c := range map[string]struct {
		rows    string
		workers int
		want    string // the tenants that each claim starts, without the last empty claims
	}{
		"more rows than workers":    {"a a a b", 3, "aba,a"},
		"pages of tenants":          {"a a b b c c d d e e", 2, "ab,cd,ea,bc,de"},
		"pages without a key":       {"a " + blocked("a0") + "a a a a", 4, "aa,aa,a"},
		"a tenant that has started": {"a a a b! c! d! e! f! g! h! i! j! k! " + blocked("z0"), 1, "a,a,a"},
		"keys before the last page": {blocked("a0") + "a1! a2 a3 a4! a5! a6!", 1, ",a,a"},
		"pages of keys":             {blocked("a0") + "a1! a2! a3! a4! a5", 4, ",,a"},
		"blocked tenants":           {blocked("a0") + blocked("b0") + "c", 4, ",,c"},
		"scheduled tenants":         {"a! b! c! d! e! f! g! h h h " + blocked("z0"), 1, ",,h,h,h"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := db.Exec(`DELETE FROM inbox_stored; DELETE FROM inbox_stored_throttles;
				INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, tenant_id, ordering_key, due_at)
				SELECT 'c', '', key, x'', '{}', substr(value, 1, 1), iif(value GLOB '?[0-9]*', substr(value, 1, 2), NULL), iif(value GLOB '*!', 1 << 60, 1)
				FROM json_each(?)`, sqlrun.JSON(strings.Fields(c.rows)))
			require.NoError(t, err)

			g := &gate{
				cfg: Config{Consumer: "c"}, queue: "c", db: runner, budget: searchBudget{tenants: 4, keys: 2, emptyReads: 1},
				slotWaiters: new(atomic.Int32), keyCursors: map[string]keyCursor{},
			}

			tenants := map[int64]string{}
			starts := ""

			read := func(scan func(...any) error) (seq int64, err error) {
				tenant := ""
				x := new(any)
				err = scan(x, &seq, x, x, &tenant, x, x, x, x, x, x, x, x, x, x, x, x, x)
				tenants[seq] = tenant
				return seq, err
			}

			full := func(int64) (int64, bool) { return 0, true }
			for prompt := true; prompt; starts += "," {
				require.Less(t, len(starts), 30, "the search does not slow down: %s", starts)
				seqs, err := g.Claim(t.Context(), storage.GateClaim{Owner: "owner", LeaseToken: "token", Lease: time.Hour, FreeWorkers: c.workers, ScanRow: read, AdvanceMark: full})
				require.NoError(t, err)

				for _, seq := range seqs {
					starts += tenants[seq]
				}

				prompt = !g.Pace().Latest.IsZero() && g.Pace().Latest.Sub(g.Pace().Earliest) < takeoverTime/2
			}

			require.Equal(t, c.want, strings.TrimRight(starts, ","))
		})
	}
}

func TestB18_QueuesShareSlotsOnlyWhileBothWait(t *testing.T) {
	for _, limit := range []int{totalRunning, tenantRunning} {
		var waiters atomic.Int32
		delayed := func(queue string, waits bool) bool {
			c := &gatedClaim{gate: &gate{cfg: Config{Consumer: "c"}, queue: queue, slotWaiters: &waiters}}
			c.outcome.limitReached[limit] = waits
			c.shareSlots(c)
			return !c.pace.Earliest.IsZero()
		}

		got := []bool{delayed("c", true), delayed("retries", true), delayed("c", false), delayed("retries", true)}
		require.Equal(t, []bool{false, true, false, false}, got, limitNames[limit])
	}
}
