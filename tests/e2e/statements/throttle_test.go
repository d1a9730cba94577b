package statements

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var bit = map[bool]string{false: "0", true: "1"}

func each(rows []row, text func(row) string) (list []string) {
	for _, r := range rows {
		list = append(list, text(r))
	}
	return list
}

// search is like run for a search of throttle.sql, without marks.
func (tx transaction) search(statement string, columns int, args ...any) (result []string) {
	statement, args, markColumns := harness.ThrottleSearch(tx.Dialect, statement, args...)
	for _, r := range tx.query(tx.text(tx.t, "throttle."+statement), columns+len(markColumns), args...) {
		result = append(result, strings.Join(r[:columns], ":"))
	}
	return result
}

func TestB18_SearchOfEveryPairOfRows(t *testing.T) {
	rows := pairs(stored, "b", "c", retries)
	now := micros(0)

	for i, r := range rows { // tenants with a single row, which has no key or is behind a running row
		if r.order == "" || r.order[:3] == "k04" {
			r.id = "single " + r.id
			r.tenant = fmt.Sprint("u", i)
			rows = append(rows, r)
		}
	}

	ready := func(r row) bool {
		first, _ := head(rows, r.queue, r.order)
		return r.state == "accepted" && r.at < 0 && (r.order == "" || (first == r && !yields(rows, r)))
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		require.NoError(t, migrate.Throttle(t.Context(), d.DB, d.Dialect))

		for _, queue := range []string{"c", retries} {
			waiting := where(rows, func(r row) bool { return r.queue == queue && r.state == "accepted" })
			due := where(waiting, func(r row) bool { return r.at < 0 })
			slices.SortStableFunc(due, func(a, b row) int { return a.at - b.at })

			tenants := distinct(each(waiting, func(r row) string { return r.tenant }))
			of := func(tenant string, rows []row) []row {
				return where(rows, func(r row) bool { return r.tenant == tenant })
			}
			check := func(name string, fn func(transaction)) { t.Run(name+" "+queue, func(t *testing.T) { d.try(t, fn) }) }

			check("tenants", func(tx transaction) {
				got := tx.search("tenants", 2, queue, now, tenants[1], len(tenants)-2)
				require.Len(tx.t, got, len(tenants)-2)

				for i, text := range got {
					r := strings.Split(text, ":")
					require.Equal(tx.t, tenants[i+1], r[0])
					// A tenant with many rows may count as ready without a check.
					if want := slices.ContainsFunc(of(r[0], due), ready); want || len(of(r[0], waiting)) <= 16 {
						require.Equal(tx.t, bit[want], r[1], r[0])
					}
				}
			})

			check("newest", func(tx transaction) {
				requireSame(tx.t, each(due, func(r row) string { return r.tenant + ":" + bit[ready(r)] }), tx.search("newest", 2, queue, now, 1000))
			})

			check("oldest", func(tx transaction) {
				want := each(of("t03", due), func(r row) string { return fmt.Sprint(r.seq, ":", bit[ready(r)]) })
				require.Equal(tx.t, want, tx.search("oldest", 2, queue, now, "t03", 1000))
			})

			check("heads", func(tx transaction) {
				for _, tenant := range tenants {
					var want []string
					for _, r := range where(of(tenant, due), func(r row) bool { return r.order == "" }) {
						want = append(want, fmt.Sprint(r.seq, ":1::0"))
					}

					keys := distinct(each(of(tenant, waiting), func(r row) string { return r.order }))
					for i, key := range keys[1:min(len(keys), 9)] {
						r, _ := head(rows, queue, key)
						want = append(want, fmt.Sprint(r.seq, ":", bit[ready(r) && r.tenant == tenant], ":", key, ":", i+1))
					}

					requireSame(tx.t, want, tx.search("heads", 4, queue, now, tenant, 8, keys[0]), tenant)
				}
			})

			check("leases", func(tx transaction) {
				want := each(where(rows, func(r row) bool { return r.queue != "b" && r.leased() }), func(r row) string {
					return fmt.Sprint(r.seq, ":", r.tenant, ":owner:", bit[r.queue == queue && r.until < 0])
				})
				requireSame(tx.t, want, tx.run("throttle.leases", 4, queue, now))

				if tx.text(tx.t, "throttle.leases_marked") != "" {
					all := "[" + strings.Join(each(rows, func(r row) string { return fmt.Sprint(r.seq) }), ",") + "]"
					requireSame(tx.t, want, tx.run("throttle.leases_marked", 4, queue, now, all, nil), "by number")
					requireSame(tx.t, want, tx.run("throttle.leases_marked", 4, queue, now, "[]", 0), "by time")
					requireSame(tx.t, want, tx.run("throttle.leases_marked", 4, queue, now, all, now), "by both")
				}
			})

			// Another transaction may have changed a row since the search, so the statement checks it again.
			for _, state := range []string{"accepted", "leased"} {
				check("lease "+state, func(tx transaction) {
					var seqs []int
					var want []string
					for _, r := range rows[:40] {
						seqs = append(seqs, r.seq)
						if r.queue == queue && r.state == state && r.at < 0 && r.until <= 0 {
							want = append(want, r.id)
						}
					}

					require.Len(tx.t, tx.run("throttle.lease", 16, queue, now, sqlrun.JSON(seqs), state, "owner", "new", micros(1)), len(want))
					requireSame(tx.t, want, slices.Concat(tx.query("SELECT message_id FROM inbox_stored WHERE receipt = 'new'", 1)...))
				})
			}
		}
	})
}

func TestB18_RatesBelongToTheirConsumerAndTenant(t *testing.T) {
	onEachDatabase(t, nil, func(t *testing.T, d database) {
		require.NoError(t, migrate.Throttle(t.Context(), d.DB, d.Dialect))

		d.try(t, func(tx transaction) {
			const rates = `[{"tenant":"t","used":1,"expires":%d},{"tenant":"u","used":2,"expires":%d}]`
			tx.run("throttle.save_rates", 0, "b", 3, fmt.Sprintf(rates, 30, 10))
			tx.run("throttle.save_rates", 0, "c", 4, fmt.Sprintf(rates, 10, 30))
			require.Equal(t, []string{"t:1:4"}, tx.run("throttle.rates", 3, "c", `["t"]`))

			tx.run("throttle.purge_rates", 0, "c", 20, 100)
			require.Equal(t, []string{"u:2:4"}, tx.run("throttle.rates", 3, "c", `["t","u"]`))
			require.Len(t, tx.run("throttle.rates", 3, "b", `["t","u"]`), 2)

			lock := func(consumer string) []string { return tx.query(d.text(t, "throttle.lock"), 8, consumer)[0][:6] }
			unused := lock("b")
			require.Equal(t, unused, lock("c"))

			tx.run("throttle.save", 0, "c", 1, 2, 3, "t", "rate", 4)
			require.Equal(t, []string{"1", "2", "3", "t", "rate", "4"}, lock("c"))
			require.Equal(t, unused, lock("b"))
		})
	})
}
