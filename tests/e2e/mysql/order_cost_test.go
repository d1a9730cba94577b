//go:build extended

package mysql_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB13_B15_OrderingStatementsDoNotReadTheBacklog(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

	const rows, topicKey = 2000, "(topic orders)"
	serial := rowformat.RetryQueue("serial")
	keyed := rowformat.RetryQueue("keyed")
	for i, queue := range [][2]string{{serial, "'" + topicKey + "'"}, {keyed, "IF(i = 1, 'scheduled', CONCAT('key-', i % 500))"}, {"keyed", "'scheduled'"}} {
		_, err := db.Exec(fmt.Sprintf(`INSERT INTO inbox_stored (seq, consumer, ordering_key, lane, topic, message_id, payload, metadata, due_at)
			SELECT %d + i, '%s', %[3]s, %[3]s, 'orders', i, 'x', '{}', %s + IF(i = 1, 0, 86400000000) FROM %s`, i*rows, queue[0], queue[1], micros, numbers(rows)))
		require.NoError(t, err)
	}

	_, err := db.Exec(`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error)
		SELECT IF(i <= 5, 'billing', 'other'), i, 'orders', 1, '' FROM ` + numbers(rows))
	require.NoError(t, err)

	work := uow.New(uow.SQL(db), dialect.MySQL)
	for _, s := range []struct {
		file, name string
		args       []any
	}{
		{"inbox_ordering.sql", "find_key_head", []any{keyed, "scheduled"}},
		{"inbox_ordering.sql", "find_topic_head", []any{keyed, "key-7", "orders", topicKey}},
		{"inbox_ordering.sql", "find_topic_head", []any{keyed, topicKey, "orders", topicKey}},
		{"inbox_ordering.sql", "find_topic_head", []any{serial, "key-7", "orders", topicKey}},
		{"inbox_ordering.sql", "find_topic_head", []any{serial, topicKey, "orders", topicKey}},
		{"inbox_ordering.sql", "merge_keys", []any{serial, topicKey, "orders"}},
		{"inbox_record.sql", "leave_backlog", []any{serial, "7", "(topic"}},
		{"inbox_sqlqueue.sql", "claim_bounded", []any{"owner", "receipt", 1000000, 10, 5, "l", 1000, int64(-1) << 56, true, 1000000, keyed, ""}},
		{"inbox_failures.sql", "extend_grace", []any{"billing", 0}},
	} {
		queries, err := dialect.MySQL.Queries(s.file)
		require.NoError(t, err)

		reader{db}.atMost(t, 300, s.name, func() error {
			return work.Do(t.Context(), func(ctx context.Context) error {
				conn, err := backend.Of(work).StoreConn(ctx)
				if err == nil {
					_, err = conn.Exec(ctx, queries[s.name], s.args...)
				}
				return err
			})
		})
	}
}
