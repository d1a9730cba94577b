//go:build extended

package control_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// withdrawalStatements are the statements that start, unclaim, cancel, erase and forget a message.
var withdrawalStatements = []struct {
	file, name string
	args       []any
}{
	{"inbox_subscriber.sql", "mark_started", []any{`[{"seq": 1, "lease_token": "r"}]`, " (claimed)"}},
	{"inbox_cancel.sql", "release_unstarted_claim", []any{1, " (claimed)"}},
	{"inbox_cancel.sql", "cancel_stored_row", []any{1, "billing", 1}},
	{"inbox_erase.sql", "erase_stored_row", []any{1, nil}},
	{"inbox_forget.sql", "lock_rows_to_forget", []any{"[1, 3]"}},
}

func TestF3_StartAndCancelUseIndexesOnSQLite(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		for _, c := range withdrawalStatements {
			queries, err := s.work.Dialect().Queries(c.file)
			require.NoError(t, err)

			var plan string
			require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
				return eachRow(ctx, s, "EXPLAIN QUERY PLAN "+queries[c.name], c.args, func(rows uow.Rows) error {
					var step string
					err := rows.Scan(new(int), new(int), new(int), &step)
					plan += step + "\n"
					return err
				})
			}))

			require.Contains(t, plan, "SEARCH", c.name)
			require.NotRegexp(t, `SCAN (o|k|m|inbox_\w+)\b|TEMP B-TREE|\((state|consumer)=\?\)`, plan, c.name)
		}
	}, "sqlite")
}

func TestF3_StartAndCancelReadFewRowsOnMariaDB(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		const digits = "(SELECT 0 AS d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 UNION SELECT 6 UNION SELECT 7)"
		f.exec(fmt.Sprintf(`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, due_at, finished_at)
			SELECT i, 'billing', '', i, '', '{}', 'canceled', 1, 1
			FROM (SELECT 1 + a.d + 8 * b.d + 64 * c.d + 512 * e.d AS i FROM %[1]s AS a, %[1]s AS b, %[1]s AS c, %[1]s AS e) AS numbers`, digits))
		f.exec("INSERT INTO inbox_messages (consumer, message_id) SELECT consumer, message_id FROM inbox_stored")

		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			reads := func() (total int) {
				const status = "SHOW SESSION STATUS WHERE variable_name LIKE 'Handler_read%' OR variable_name = 'Handler_icp_attempts'"
				require.NoError(t, eachRow(ctx, s, status, nil, func(rows uow.Rows) error {
					var n int
					err := rows.Scan(new(string), &n)
					total += n
					return err
				}))
				return total
			}

			for _, c := range withdrawalStatements {
				queries, err := s.work.Dialect().Queries(c.file)
				require.NoError(t, err)
				before := reads()
				require.NoError(t, eachRow(ctx, s, queries[c.name], c.args, func(uow.Rows) error { return nil }), c.name)
				require.Less(t, reads()-before, 200, c.name)
			}

			return nil
		}))
	}, "mariadb")
}

func eachRow(ctx context.Context, s stores, query string, args []any, scan func(uow.Rows) error) error {
	conn, err := backend.Of(s.work).StoreConn(ctx)
	if err != nil {
		return err
	}

	rows, err := conn.Query(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()

	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}

	return rows.Err()
}
