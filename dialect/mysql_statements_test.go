package dialect_test

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlstep"
)

// A JSON_TABLE has no index, and the server may parse it again for each outer row. On the inner side
// of a join, it therefore takes quadratic time, which the server's row counters do not show.
func TestB3_MySQLReadsEachListOnce(t *testing.T) {
	files, err := fs.Glob(dialect.MySQL.SQL, "*.sql")
	require.NoError(t, err)
	require.Contains(t, files, "inbox_sqlqueue.sql")

	for _, file := range files {
		queries, err := dialect.MySQL.Queries(file)
		require.NoError(t, err)
		for name, query := range queries {
			require.NotRegexp(t, `(JOIN|IN \(SELECT \S+ FROM)\s+JSON_TABLE`, query, "%s in %s", name, file)
		}
	}
}

func TestMySQLChangesAreExemptFromSafeUpdates(t *testing.T) {
	files, err := fs.Glob(dialect.MySQL.SQL, "*.sql")
	require.NoError(t, err)

	for _, file := range files {
		queries, err := dialect.MySQL.Queries(file)
		require.NoError(t, err)

		for name, query := range queries {
			steps, err := sqlstep.Split(query)
			require.NoError(t, err)
			for _, step := range steps {
				require.NotRegexp(t, `^(UPDATE|DELETE)`, step.Text, "%s in %s", name, file)
			}
		}
	}
}

// Without these settings, MariaDB would omit consumers after the first 1,000, and MySQL would fail.
func TestB8_MySQLLiftsTheRecursionLimit(t *testing.T) {
	files, err := fs.Glob(dialect.MySQL.SQL, "*.sql")
	require.NoError(t, err)

	walks := 0
	for _, file := range files {
		queries, err := dialect.MySQL.Queries(file)
		require.NoError(t, err)

		for name, query := range queries {
			steps, err := sqlstep.Split(query)
			require.NoError(t, err)

			for _, step := range steps {
				if strings.Contains(step.Text, " walk (") {
					walks++
					require.Contains(t, step.Text, "max_recursive_iterations", "%s in %s", name, file)
					require.Contains(t, step.Text, "cte_max_recursion_depth", "%s in %s", name, file)
				}
			}
		}
	}

	require.Positive(t, walks)
}
