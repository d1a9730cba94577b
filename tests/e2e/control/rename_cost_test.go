//go:build extended

package control_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

const renameCostRows = 5000

// renameCostNumbers has the values 1 to renameCostRows in its column i.
func renameCostNumbers() string {
	return fmt.Sprintf(`(WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 99)
		SELECT 100 * a.i + b.i + 1 AS i FROM n AS a, n AS b WHERE 100 * a.i + b.i < %d) AS numbers`, renameCostRows)
}

func renameCostExec(t *testing.T, d *harness.Database, statements ...string) {
	for _, statement := range statements {
		_, err := d.Exec(statement)
		require.NoError(t, err, statement)
	}
}

// renameCostRead returns how many rows of a table the server has read. d must have one connection.
func renameCostRead(t *testing.T, d *harness.Database, table string) (n int) {
	query := `SELECT sum(variable_value) FROM information_schema.session_status WHERE variable_name LIKE 'HANDLER_READ%'`
	if d.Engine == "postgres" {
		renameCostExec(t, d, `SELECT pg_stat_force_next_flush()`)
		query = `SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = '` + table + `'`
	}
	require.NoError(t, d.QueryRow(query).Scan(&n))
	return n
}

// renameCostRequireSearch requires that SQLite runs a statement without scanning or sorting a table.
func renameCostRequireSearch(t *testing.T, d *harness.Database, file, name string, args ...any) {
	queries, err := d.Dialect.Queries(file)
	require.NoError(t, err)
	rows, err := d.Query("EXPLAIN QUERY PLAN "+queries[name], args...)
	require.NoError(t, err)
	defer rows.Close()

	var plan string
	for rows.Next() {
		var step string
		require.NoError(t, rows.Scan(new(int), new(int), new(int), &step))
		plan += step + "\n"
	}

	require.NoError(t, rows.Err())
	require.Contains(t, plan, "SEARCH")
	require.NotRegexp(t, `SCAN (inbox|outbox|n\b)|TEMP B-TREE|recorded_at`, plan)
}

// renameCostDatabases runs a test on a new database of each engine, with one connection.
func renameCostDatabases(t *testing.T, run func(*testing.T, *harness.Database)) {
	t.Parallel()

	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			if engine == "postgres" {
				servicetest.NeedsPostgres(t, 15, "pg_stat_force_next_flush")
			}
			d := databases.Fresh(t, engine)
			d.SetMaxOpenConns(1)
			run(t, d)
		})
	}
}

func renameCostAnalyze(t *testing.T, d *harness.Database, table string) {
	renameCostExec(t, d, map[bool]string{true: "ANALYZE TABLE ", false: "ANALYZE "}[d.Engine == "mariadb"]+table)
}

func TestA6_LinkingAFormerNameDoesNotScanTheInbox(t *testing.T) {
	renameCostDatabases(t, func(t *testing.T, d *harness.Database) {
		store := inboxstore.New(storesOf(d).work)
		name := func(former string) bool {
			kept, err := inboxtest.Switch(t.Context(), store, "shop/"+former, former)
			require.NoError(t, err)
			return kept
		}

		fill := func(consumer string) {
			renameCostExec(t, d, `INSERT INTO inbox_messages (consumer, message_id) SELECT '`+consumer+`', i FROM `+renameCostNumbers())
		}

		check := func() {
			if d.Engine == "sqlite" {
				renameCostRequireSearch(t, d, "inbox_dedup.sql", "has_rows_of_former_name", "shop/shared", "marker", "shared")
				return
			}

			for former := range strings.FieldsSeq("purged old shared") {
				before := renameCostRead(t, d, "inbox_messages")
				name(former)
				require.Less(t, renameCostRead(t, d, "inbox_messages")-before, 100, former)
			}
		}

		require.False(t, name("shared"))
		fill("old")
		renameCostAnalyze(t, d, "inbox_messages")
		fill("shared") // by another service, and unknown to the statistics
		check()
		renameCostAnalyze(t, d, "inbox_messages")
		check()

		if d.Engine == "postgres" {
			renameCostExec(t, d, `SET plan_cache_mode = force_generic_plan`)
			check()
		}

		require.True(t, name("old"))
		require.False(t, name("purged"))
	})
}
