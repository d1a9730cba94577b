//go:build extended

package cost_test

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var (
	throttledRows = flag.Int("throttled-rows", large, "the rows of each throttled queue, up to 250,000")
	allStatistics = flag.Bool("all-statistics", false, "measure each throttled queue with the statistics of every other")
)

// The general test measures a short queue, under the conditions that have the throttle's tables.
func init() {
	operations = append(operations, operation{"throttle: claim", func(ctx context.Context, f *fixture) {
		var installed bool
		must(sqlrun.New(f.work, "throttle.sql").RowInReadTx(ctx, "is_installed", nil, &installed))
		if installed {
			claimShortQueue(ctx, f)
		}
		if f.name == postgres.name {
			must(sqlrun.New(f.work, "throttle.sql").RowInReadTx(ctx, "sorts_as_utf8", nil, new(bool)))
		}
	}})
}

// searched is the number of tenants, ordering keys or rows that a statement of a throttled claim lists.
const searched = 8

// queueShape describes the rows of a throttled consumer, as SQL expressions of the row's number i.
// Two due rows of the tenant "z" follow these rows in every index. Only the second has an ordering key.
type queueShape struct {
	consumer, tenant, orderingKey, due string
	processed                          bool
	want                               searchResult
}

// searchResult counts the results that can start, of the statement list_tenants and of the first tenant.
type searchResult struct{ tenants, oldest, heads int }

const (
	// Names descend, so a scan in the order of the table would skip some.
	eachRow  = "CONCAT('n', 900000 - i)"
	eachPair = "CONCAT('n', 900000 - i - i % 2)"

	firstIsScheduled = "CASE WHEN i = 1 THEN 72000 ELSE i - 720000 END"
	oddIsScheduled   = "CASE WHEN i % 2 = 1 THEN 72000 ELSE i - 720000 END"
)

var queueShapes = []queueShape{
	{"backlog", "'a'", "NULL", "i - 720000", false, searchResult{2, searched, searched}},
	{"due keys", "'a'", eachRow, "-72000", false, searchResult{2, searched, searched}},
	{"blocked key", "'a'", "'k'", firstIsScheduled, false, searchResult{2, 0, 0}},
	{"blocked keys", "'a'", eachPair, oddIsScheduled, false, searchResult{2, 0, 0}},
	{"scheduled", "'a'", "CASE WHEN i % 2 = 0 THEN 'k' END", future, false, searchResult{1, 0, 0}},
	{"due tenants", eachRow, "NULL", "-72000", false, searchResult{searched, 1, 1}},
	{"scheduled tenants", eachRow, "NULL", future, false, searchResult{}},
	{"blocked tenants", eachPair, eachPair, oddIsScheduled, false, searchResult{}},
	{"processed", "'z'", "CASE WHEN i % 2 = 0 THEN 'z' END", "-72000", true, searchResult{1, 2, 2}},
}

// C3: a throttled claim reads as much of a long queue as of a short one.
// The stale statistics are those of a table with few rows, or with one shape.
func TestC3_ThrottledClaimsCostOnlyTheirJob(t *testing.T) {
	for _, d := range []database{postgres, sqlite, mysql} {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			f := newFixture(t, withThrottleTables(d))
			analyze := map[string]string{postgres.name: "VACUUM ANALYZE inbox_stored, inbox_stored_rates, inbox_stored_throttles",
				mysql.name: "ANALYZE TABLE inbox_stored, inbox_stored_rates, inbox_stored_throttles", sqlite.name: "ANALYZE"}[d.name]

			for _, table := range throttledTables {
				switch d.name {
				case postgres.name:
					f.exec("ALTER TABLE " + table + " SET (autovacuum_enabled = false)")
				case mysql.name:
					f.exec("ALTER TABLE " + table + " STATS_AUTO_RECALC = 0")
				}
			}

			f.fillQueues(small, queueShapes...)
			before := f.run(throttledClaims(queueShapes...))
			for u, c := range before {
				if c == (cost{}) {
					t.Errorf("the counters show no work for %v", u)
				}
			}

			r := newReport(t, d)
			r.unfinished++ // the general test checks the coverage

			compare := func(condition string, shapes ...queueShape) {
				r.compare(t, condition, before, f.run(throttledClaims(shapes...)))
			}
			compareAll := func(condition string) {
				compare(condition, queueShapes...)
				if d.name == postgres.name {
					f.exec("DISCARD PLANS")
					compare(condition+"+new_plans", queueShapes...)
				}
			}

			f.clearQueues()
			f.fillQueues(*throttledRows, queueShapes...)
			compareAll("no_statistics")
			f.exec(analyze)
			compare("fresh_statistics", queueShapes...)

			staleRows := []int{1}
			staleShapes := queueShapes[:1]
			if *allStatistics {
				staleRows = []int{0, 1}
				staleShapes = queueShapes
			}

			for _, rows := range staleRows {
				f.clearQueues()
				f.insertShape(queueShapes[0], "other", rows)
				f.exec(analyze)
				f.run([]operation{{"", claimShortQueue}}) // caches the plans
				f.fillQueues(*throttledRows, queueShapes...)
				compareAll(fmt.Sprintf("statistics_of_%d_rows", rows))
			}

			for i, s := range staleShapes {
				f.clearQueues()
				f.fillQueues(*throttledRows, s)
				f.exec(analyze)
				condition := "statistics_of_" + strings.ReplaceAll(s.consumer, " ", "_")
				compare(condition, s)
				f.fillQueues(*throttledRows, slices.Concat(queueShapes[:i], queueShapes[i+1:])...)
				compareAll(condition)
			}
		})
	}
}

var throttledTables = []string{"inbox_stored", "inbox_stored_rates", "inbox_stored_throttles"}

// withThrottleTables migrates on a separate connection, because the counters of Postgres cover only the
// tables and indexes that exist when it is opened.
func withThrottleTables(d database) database {
	open := d.open
	d.open = func(t *testing.T, dsn string) (*sql.DB, func(*sql.Tx) (cost, error)) {
		db, _ := open(t, dsn)
		check(migrate.Throttle(t.Context(), db, d.dialect))
		return open(t, dsn)
	}
	return d
}

func (f *fixture) clearQueues() {
	for _, table := range throttledTables {
		if f.name == sqlite.name {
			f.exec("DELETE FROM " + table)
		} else {
			f.exec("TRUNCATE TABLE " + table)
		}
	}
}

// fillQueues adds n rows of each shape, and those of the tenant "z".
func (f *fixture) fillQueues(n int, shapes ...queueShape) {
	for _, s := range shapes {
		f.insertShape(s, s.consumer, n)
		f.insertShape(queueShape{tenant: "'z'", orderingKey: "CASE WHEN i = 2 THEN 'z' END", due: "i - 60"}, s.consumer, 2)
	}
}

// insertShape adds n rows, and a rate for each tenant. The rates of tenants with a due row have expired.
func (f *fixture) insertShape(s queueShape, consumer string, n int) {
	source := fmt.Sprintf("FROM (SELECT (a.i - 1) * %d + b.i AS i, b.payload FROM numbers AS a, numbers AS b WHERE a.i <= %d) AS n WHERE i <= %d", large, (n+large-1)/large, n)
	row := map[string]string{
		"consumer": quote(consumer), "topic": "'orders'", "message_id": "CONCAT('" + f.id() + "-', i)", "payload": "payload", "metadata": "'{}'",
		"tenant_id": s.tenant, "ordering_key": s.orderingKey, "due_at": f.time(s.due),
	}

	if f.name == mysql.name {
		block := must(must(f.db.Exec("INSERT INTO inbox_stored_numbers () VALUES ()")).LastInsertId())
		row["seq"] = fmt.Sprintf("%d + i", block<<20)
		row["lane"] = s.orderingKey
	}

	if s.processed {
		row["state"] = "'processed'"
		row["finished_at"] = row["due_at"]
		delete(row, "lane")
	}

	var values []string
	names := slices.Collect(maps.Keys(row))
	for _, name := range names {
		values = append(values, row[name])
	}

	f.exec(fmt.Sprintf("INSERT INTO inbox_stored (%s) SELECT %s %s ORDER BY i", strings.Join(names, ", "), strings.Join(values, ", "), source))
	if s.tenant == eachRow || n == 1 {
		f.exec(fmt.Sprintf("INSERT INTO inbox_stored_rates SELECT %s, %s, 1, 1, CASE WHEN %s < 0 THEN 1 ELSE 9000000000000000 END %s", quote(consumer), s.tenant, s.due, source))
	}
}

func throttledClaims(shapes ...queueShape) (list []operation) {
	for _, s := range shapes {
		list = append(list, operation{"throttle: " + s.consumer, func(ctx context.Context, f *fixture) {
			equal(s.want, claimThrottled(ctx, f, s.consumer))
		}})
	}
	return list
}

// claimShortQueue claims from a new queue beside the rows of other consumers, and deletes that queue.
func claimShortQueue(ctx context.Context, f *fixture) {
	s := queueShapes[0]
	s.consumer = f.id()
	f.fillQueues(0, s)
	equal(searchResult{1, 2, 2}, claimThrottled(ctx, f, s.consumer))
	f.exec("DELETE FROM inbox_stored WHERE consumer = " + quote(s.consumer))
}

// claimThrottled runs every statement of a claim, and rolls them back. As in package throttle, only the
// statement lock_throttle changes the planner settings.
func claimThrottled(ctx context.Context, f *fixture, consumer string) (result searchResult) {
	db := sqlrun.New(f.work, "throttle.sql")
	now := time.Now().UnixMicro()

	rollback := errors.New("roll back")
	err := db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
		count := func(statement string, args ...any) int {
			return len(must(sqlrun.All(ctx, db, statement, args, func(sqlrun.Scan) (bool, error) { return true, nil })))
		}

		// search returns the first column of all results, and of those that can start.
		search := func(statement string, args ...any) (all, ready []string) {
			name, args, markColumns := harness.ThrottleSearch(f.dialect, statement, append([]any{consumer, now}, args...)...)
			check(db.Each(ctx, name, args, func(scan sqlrun.Scan) error {
				var value string
				var canStart bool

				columns := append([]any{&value, &canStart}, markColumns...)
				if statement == "list_heads" {
					columns = append(columns, new(string), new(int))
				}

				err := scan(columns...)
				all = append(all, value)

				if canStart {
					ready = append(ready, value)
				}

				return err
			}))

			return all, ready
		}

		equal(1, count("lock_throttle", consumer))
		must(db.Exec(ctx, "purge_rates", consumer, now, searched))
		must(db.Exec(ctx, db.FirstAvailable("convert_times"), consumer, searched))

		tenants, ready := search("list_tenants", "", searched)
		_, oldest := search("list_oldest", tenants[0], searched)
		_, heads := search("list_heads", tenants[0], searched, "")
		result = searchResult{len(ready), len(oldest), len(heads)}
		search("list_heads", tenants[0], searched, "n899990")

		_, ready = search("list_tenants", "y", searched)
		equal("z", strings.Join(ready, ","))
		_, ready = search("list_newest", searched)
		equal("z", ready[0])
		_, oldest = search("list_oldest", "z", searched)
		_, heads = search("list_heads", "z", searched, "")
		equal(true, slices.Equal(oldest, heads))

		seqs := "[" + strings.Join(oldest, ",") + "]"
		equal(2, count("claim_rows", consumer, now, seqs, "accepted", "test", "token", now-1))
		equal(2, count("list_leases", consumer, now))

		if db.Has("list_leases_marked") {
			equal(2, count("list_leases_marked", consumer, now, seqs, now-2))
		}

		equal(2, count("claim_rows", consumer, now, seqs, "leased", "test", "token", now+1))

		var rates []map[string]any
		for _, tenant := range tenants {
			rates = append(rates, map[string]any{"tenant": tenant, "used": 1.5, "expires": now})
		}

		must(db.Exec(ctx, "save_rates", consumer, now, sqlrun.JSON(rates)))
		equal(len(tenants), count("list_rates", consumer, sqlrun.JSON(tenants)))
		equal(1, must(db.Exec(ctx, "save_throttle", consumer, 1.5, now, 1, "z", "rate", now)))
		return rollback
	})
	if !errors.Is(err, rollback) {
		check(err)
	}

	return result
}
