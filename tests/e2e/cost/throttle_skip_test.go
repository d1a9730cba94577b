//go:build extended

package cost_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// The scans that skip through an index list every tenant and ordering key once. The names descend in
// the table, so a scan in its order would omit them. MySQL's multi-range read uses that order.
func TestThrottledClaimsOmitNoTenantOrKey(t *testing.T) {
	names := []string{"", " ", "A", "a", "a ", `a'\`, "ü", strings.Repeat("x", 254) + "a", strings.Repeat("x", 255)}
	for i := range small {
		names = append(names, fmt.Sprint("n", i))
	}

	slices.Sort(names)

	for _, d := range []database{postgres, sqlite, mysql} {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			f := newFixture(t, withThrottleTables(d))
			for _, name := range slices.Backward(names) {
				literal := quote(strings.ReplaceAll(name, "'", "''"))
				if d.name == mysql.name {
					literal = fmt.Sprintf("x'%x'", name)
				}
				f.insertShape(queueShape{tenant: literal, orderingKey: "NULL", due: past}, "tenants", 2)
				f.insertShape(queueShape{tenant: "'a'", orderingKey: literal, due: past}, "keys", 2)
			}

			settings := []string{"SELECT 1", f.analyze}
			if d.name == mysql.name {
				settings = append(settings, "SET optimizer_switch = 'mrr=on,mrr_cost_based=off'")
			}

			for _, setting := range settings {
				f.exec(setting)
				db := sqlrun.New(f.work, "throttle.sql")
				check(db.InNewTx(t.Context(), func(ctx context.Context) error {
					assert.Equal(t, names, allTenants(ctx, db), "tenants after %s", setting)
					assert.Equal(t, names, allKeys(ctx, db), "keys after %s", setting)
					return nil
				}))
			}
		})
	}
}

func allTenants(ctx context.Context, db *sqlrun.Runner) (all []string) {
	for from := ""; ; {
		statement, args, markColumns := harness.ThrottleSearch(db.Work().Dialect(), "list_tenants", "tenants", time.Now().UnixMicro(), from, searched)
		names := must(sqlrun.All(ctx, db, statement, args, func(scan sqlrun.Scan) (name string, err error) {
			err = scan(append([]any{&name, new(bool)}, markColumns...)...)
			return name, err
		}))

		if len(names) < searched {
			return append(all, names...)
		}

		all = append(all, names[:searched-1]...)
		from = names[searched-1]
	}
}

func allKeys(ctx context.Context, db *sqlrun.Runner) (all []string) {
	for after, more := "", true; more; {
		more = false
		statement, args, _ := harness.ThrottleSearch(db.Work().Dialect(), "list_heads", "keys", time.Now().UnixMicro(), "a", searched, after)
		check(db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
			var ready bool
			var key string
			var position int
			err := scan(new(int64), &ready, &key, &position)

			if ready && (position > 0 || !slices.Contains(all, key)) { // each page repeats position 0
				all = append(all, key)
			}

			if position == searched {
				after = key
				more = true
			}

			return err
		}))
	}

	slices.Sort(all)
	return all
}
