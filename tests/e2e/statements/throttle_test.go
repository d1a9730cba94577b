//go:build extended

package statements

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// bit is a boolean as a query returns it.
var bit = map[bool]string{false: "0", true: "1"}

func each(rows []row, text func(row) string) (list []string) {
	for _, r := range rows {
		list = append(list, text(r))
	}
	return list
}

// search is like run for a search of throttle.sql, without marks.
func (tx transaction) search(name string, named args) (result []string) {
	unmarked := statement{name: name, signature: signatures["throttle."+name]}
	variant, values, markColumns := harness.ThrottleSearch(tx.Dialect, name, unmarked.bind(tx.t, named)...)

	for _, r := range tx.query(tx.text(tx.t, "throttle."+variant), unmarked.columns+len(markColumns), values...) {
		result = append(result, strings.Join(r[:unmarked.columns], ":"))
	}
	return result
}

func TestB18_SearchOfEveryPairOfRows(t *testing.T) {
	rows := pairs(stored, "b", "c", retries)

	// These tenants have a single row, which has no key or is behind a running row.
	for i, r := range rows {
		if r.orderingKey == "" || strings.HasPrefix(r.orderingKey, "k04") {
			r.id = "single " + r.id
			r.tenant = fmt.Sprint("u", i)
			rows = append(rows, r)
		}
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		require.NoError(t, migrate.Throttle(t.Context(), d.DB, d.Dialect))

		for _, queue := range []string{"c", retries} {
			q := newThrottledQueue(rows, queue)

			d.subtest(t, "tenants "+queue, q.checkTenants)
			d.subtest(t, "newest "+queue, q.checkNewest)
			d.subtest(t, "oldest "+queue, q.checkOldest)
			d.subtest(t, "heads "+queue, q.checkHeads)
			d.subtest(t, "leases "+queue, q.checkLeases)
			for _, state := range []string{"accepted", "leased"} {
				d.subtest(t, "lease "+state+" "+queue, func(tx transaction) { q.checkLease(tx, state) })
			}
		}
	})
}

// A throttledQueue predicts what the statements of throttle.sql find in a queue.
type throttledQueue struct {
	name    string
	now     int64
	rows    []row // of all queues
	waiting []row
	due     []row    // oldest first
	tenants []string // that have waiting rows, sorted
}

func newThrottledQueue(rows []row, name string) throttledQueue {
	q := throttledQueue{name: name, now: micros(0), rows: rows}
	q.waiting = where(rows, func(r row) bool { return r.queue == name && r.state == "accepted" })
	q.tenants = distinct(each(q.waiting, func(r row) string { return r.tenant }))

	q.due = where(q.waiting, func(r row) bool { return r.at < 0 })
	slices.SortStableFunc(q.due, func(a, b row) int { return a.at - b.at })

	return q
}

func ofTenant(tenant string, rows []row) []row {
	return where(rows, func(r row) bool { return r.tenant == tenant })
}

func (q throttledQueue) canStart(r row) bool {
	first, _ := head(q.rows, r.queue, r.orderingKey)
	inOrder := r.orderingKey == "" || (first == r && !yields(q.rows, r))
	return r.state == "accepted" && r.at < 0 && inOrder
}

func (q throttledQueue) checkTenants(tx transaction) {
	inner := q.tenants[1 : len(q.tenants)-1]

	got := tx.search("list_tenants", args{"queue": q.name, "now": q.now, "firstTenant": inner[0], "limit": len(inner)})

	require.Len(tx.t, got, len(inner))
	for i, text := range got {
		tenant, ready, _ := strings.Cut(text, ":")
		require.Equal(tx.t, inner[i], tenant)

		// A tenant with many rows may count as ready without a check.
		hasFewRows := len(ofTenant(tenant, q.waiting)) <= 16
		wantReady := slices.ContainsFunc(ofTenant(tenant, q.due), q.canStart)
		if wantReady || hasFewRows {
			require.Equal(tx.t, bit[wantReady], ready, tenant)
		}
	}
}

func (q throttledQueue) checkNewest(tx transaction) {
	got := tx.search("list_newest", args{"queue": q.name, "now": q.now, "limit": 1000})

	want := each(q.due, func(r row) string { return r.tenant + ":" + bit[q.canStart(r)] })
	requireSame(tx.t, want, got)
}

func (q throttledQueue) checkOldest(tx transaction) {
	got := tx.search("list_oldest", args{"queue": q.name, "now": q.now, "tenant": "t03", "limit": 1000})

	want := each(ofTenant("t03", q.due), func(r row) string { return fmt.Sprint(r.seq, ":", bit[q.canStart(r)]) })
	require.Equal(tx.t, want, got)
}

func (q throttledQueue) checkHeads(tx transaction) {
	const limit = 8

	for _, tenant := range q.tenants {
		// The columns are the sequence number, whether the row can start, the ordering key, and the key's position.
		var want []string
		for _, r := range where(ofTenant(tenant, q.due), func(r row) bool { return r.orderingKey == "" }) {
			want = append(want, fmt.Sprint(r.seq, ":1::0"))
		}

		keys := distinct(each(ofTenant(tenant, q.waiting), func(r row) string { return r.orderingKey }))
		for i, key := range keys[1:min(len(keys), 1+limit)] {
			r, _ := head(q.rows, q.name, key)
			want = append(want, fmt.Sprint(r.seq, ":", bit[q.canStart(r) && r.tenant == tenant], ":", key, ":", i+1))
		}

		got := tx.search("list_heads", args{"queue": q.name, "now": q.now, "tenant": tenant, "limit": limit, "afterKey": keys[0]})

		requireSame(tx.t, want, got, tenant)
	}
}

func (q throttledQueue) checkLeases(tx transaction) {
	leased := where(q.rows, func(r row) bool { return r.queue != "b" && r.leased() })
	want := each(leased, func(r row) string {
		expiredInQueue := r.queue == q.name && r.until < 0
		return fmt.Sprint(r.seq, ":", r.tenant, ":owner:", bit[expiredInQueue])
	})

	requireSame(tx.t, want, tx.run("throttle.list_leases", args{"queue": q.name, "now": q.now}))

	if tx.text(tx.t, "throttle.list_leases_marked") == "" {
		return
	}

	all := "[" + strings.Join(each(q.rows, func(r row) string { return fmt.Sprint(r.seq) }), ",") + "]"
	for selection, named := range map[string]args{
		"by number": {"queue": q.name, "now": q.now, "seqs": all, "endsAfter": nil},
		"by time":   {"queue": q.name, "now": q.now, "seqs": "[]", "endsAfter": 0},
		"by both":   {"queue": q.name, "now": q.now, "seqs": all, "endsAfter": q.now},
	} {
		requireSame(tx.t, want, tx.run("throttle.list_leases_marked", named), selection)
	}
}

// Another transaction may have changed a row since the search, so the statement checks it again.
func (q throttledQueue) checkLease(tx transaction, state string) {
	var seqs []int
	var want []string
	for _, r := range q.rows[:40] {
		seqs = append(seqs, r.seq)
		if r.queue == q.name && r.state == state && r.at < 0 && r.until <= 0 {
			want = append(want, r.id)
		}
	}

	got := tx.run("throttle.claim_rows", args{
		"queue": q.name, "now": q.now, "seqs": sqlrun.JSON(seqs), "state": state,
		"owner": "owner", "token": "new", "until": micros(1),
	})

	require.Len(tx.t, got, len(want))
	requireSame(tx.t, want, tx.newlyLeased(stored))
}

func TestB18_RatesBelongToTheirConsumerAndTenant(t *testing.T) {
	onEachDatabase(t, nil, func(t *testing.T, d database) {
		require.NoError(t, migrate.Throttle(t.Context(), d.DB, d.Dialect))

		d.subtest(t, "rates of tenants", func(tx transaction) {
			tx.run("throttle.save_rates", args{
				"consumer": "b",
				"now":      3,
				"rates":    `[{"tenant":"t","used":1,"expires":30},{"tenant":"u","used":2,"expires":10}]`,
			})
			tx.run("throttle.save_rates", args{
				"consumer": "c",
				"now":      4,
				"rates":    `[{"tenant":"t","used":1,"expires":10},{"tenant":"u","used":2,"expires":30}]`,
			})

			// The columns are the tenant, the used starts, and the time of the save.
			require.Equal(tx.t, []string{"t:1:4"}, tx.run("throttle.list_rates", args{"consumer": "c", "tenants": `["t"]`}))

			tx.run("throttle.purge_rates", args{"consumer": "c", "now": 20, "limit": 100})

			require.Equal(tx.t, []string{"u:2:4"}, tx.run("throttle.list_rates", args{"consumer": "c", "tenants": `["t","u"]`}))
			require.Len(tx.t, tx.run("throttle.list_rates", args{"consumer": "b", "tenants": `["t","u"]`}), 2)
		})

		d.subtest(t, "row of the consumer", func(tx transaction) {
			lock := func(consumer string) (savedColumns []string) {
				return tx.call(d.statement(tx.t, "throttle.lock_throttle"), args{"consumer": consumer})[0][:6]
			}
			unused := lock("b")
			require.Equal(tx.t, unused, lock("c"))

			tx.run("throttle.save_throttle", args{
				"consumer":     "c",
				"used":         1,
				"startedAt":    2,
				"spareWorkers": 3,
				"lastTenant":   "t",
				"limitName":    "rate",
				"limitedAt":    4,
			})

			require.Equal(tx.t, []string{"1", "2", "3", "t", "rate", "4"}, lock("c"))
			require.Equal(tx.t, unused, lock("b"))
		})
	})
}
