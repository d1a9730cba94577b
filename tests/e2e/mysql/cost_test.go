//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// size returns full if WATERMILL_INBOX_FULL is set, and quick if not.
func size(quick, full int) int {
	if os.Getenv("WATERMILL_INBOX_FULL") != "" {
		return full
	}
	return quick
}

// numbers returns a subquery that yields i from 1 to n. It avoids recursion, which the servers limit to 1,000 steps.
func numbers(n int) string {
	const digit = `(SELECT 0 AS d UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 UNION ALL SELECT 5 UNION ALL SELECT 6 UNION ALL SELECT 7 UNION ALL SELECT 8 UNION ALL SELECT 9)`
	sum := "1"
	from := ""
	power := 1
	for place := 0; power < n; place++ {
		sum += fmt.Sprintf(" + %d * d%d.d", power, place)
		if from != "" {
			from += " JOIN "
		}
		from += fmt.Sprintf("%s AS d%d", digit, place)
		power *= 10
	}

	return fmt.Sprintf("(SELECT i FROM (SELECT %s AS i FROM %s) AS all_of_them WHERE i <= %d) AS s", sum, from, n)
}

const micros = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`

// reader counts the rows that its single connection reads. The count includes rows of internal temporary tables, and
// the skipped index entries that MariaDB reports separately.
type reader struct {
	db *sql.DB
}

func (r reader) total(t *testing.T) (n int) {
	t.Helper()

	rows, err := r.db.Query(`SHOW SESSION STATUS WHERE variable_name LIKE 'Handler_read%' OR variable_name = 'Handler_icp_attempts'`)
	require.NoError(t, err)
	defer rows.Close()

	for rows.Next() {
		var name string
		var value int
		require.NoError(t, rows.Scan(&name, &value))
		n += value
	}

	require.NoError(t, rows.Err())
	return n
}

// atMost runs an operation and checks that it reads at most the given number of rows.
func (r reader) atMost(t *testing.T, rows int, name string, operation func() error) {
	t.Helper()
	require.LessOrEqual(t, r.measure(t, name, operation), rows, name)
}

// measure runs an operation, and returns the number of rows that it reads.
func (r reader) measure(t *testing.T, name string, operation func() error) int {
	t.Helper()
	before := r.total(t)
	began := time.Now()
	require.NoError(t, operation(), name)
	took := time.Since(began)
	read := r.total(t) - before
	t.Logf("%-28s reads %6d rows in %s", name, read, took.Round(100*time.Microsecond))
	return read
}

// statement runs a statement, which may read so many rows, and returns the given column of its result.
func (r reader) statement(t *testing.T, rows int, statement string, column int, args ...any) (values []string) {
	t.Helper()

	file, name, _ := strings.Cut(statement, " ")
	queries, err := dialect.MySQL.Load(file)
	require.NoError(t, err)

	work := uow.New(uow.SQL(r.db), dialect.MySQL)
	undo := errors.New("undo")
	r.atMost(t, rows, statement, func() error {
		err := work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := backend.Of(work).StoreConn(ctx)
			require.NoError(t, err)
			result, err := conn.Query(ctx, queries[name], args...)
			require.NoError(t, err, statement)

			columns := resultColumns[name]
			if file == "inbox_sqlqueue.sql" && strings.HasPrefix(name, "claim_") {
				columns += 2 // digest and must_run
			}

			for result.Next() {
				var value sql.NullString
				dest := make([]any, columns)
				for i := range dest {
					dest[i] = new(any)
				}

				dest[column] = &value
				require.NoError(t, result.Scan(dest...))
				values = append(values, value.String)
			}

			require.NoError(t, errors.Join(result.Err(), result.Close()))
			return undo
		})
		if errors.Is(err, undo) {
			return nil
		}

		return err
	})

	return values
}

var resultColumns = map[string]int{
	"claim_bounded": 17, "claim_due_keys": 17, "claim_topics": 17, "list_claimable_keys": 1,
	"list_inbox_unfinished": 11, "list_outbox_unfinished": 11, "list_inbox_failing": 11, "list_inbox_processed": 11,
}

// backlogs returns a database whose statistics were taken on empty tables. Each queue has 3,000
// scheduled messages with distinct ordering keys, and 3,000 due messages of the topic "paused" with
// the keys a0 to a2. Both groups have one due time. Message 6001 has the key z, and is due.
func backlogs(t *testing.T) reader {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

	const (
		columns = "seq, message_id, topic, ordering_key, lane, due_at, payload, metadata"
		key     = "CASE WHEN i <= 3000 THEN CONCAT('s', i) WHEN i <= 6000 THEN CONCAT('a', i % 3) ELSE 'z' END"
	)

	values := "i, i, IF(i BETWEEN 3001 AND 6000, 'paused', 'orders'), " + key + ", " + key +
		", CASE WHEN i <= 3000 THEN 4e15 WHEN i <= 6000 THEN 1 ELSE 2 END, '', '{}' FROM " + numbers(6001)
	execute(t, db, `ALTER TABLE inbox_stored STATS_AUTO_RECALC = 0`, `ALTER TABLE outbox_messages STATS_AUTO_RECALC = 0`,
		`ANALYZE TABLE inbox_stored, outbox_messages`,
		`INSERT INTO outbox_messages (`+columns+`) SELECT `+values,
		`INSERT INTO inbox_stored (consumer, `+columns+`) SELECT 'billing', `+values)

	return reader{db}
}

// The general test in ../cost exempts the claims, because they read all running rows.
func TestC3_C7_ClaimsReadFewRowsBesideBacklogs(t *testing.T) {
	t.Parallel()
	r := backlogs(t)
	claim := func(keys string, more ...any) []any {
		return append([]any{"owner", "token", 1_000_000, 10, 2, keys, 20, int64(-1) << 56, true, 1_000_000}, more...)
	}
	heads := []string{"3001", "3002", "3003", "3004", "3005", "3006"}
	for file, queue := range map[string][]any{"outbox.sql": nil, "inbox_sqlqueue.sql": {"billing", ""}} {
		require.ElementsMatch(t, heads, r.statement(t, 1500, file+" claim_bounded", 1, claim("", queue...)...), "deep keys")
		require.Equal(t, []string{"s1015"}, r.statement(t, 1500, file+" claim_bounded", 0, claim("b", queue...)...), "the 20th scheduled key")
		require.ElementsMatch(t, append(heads, "6001"), r.statement(t, 1500, file+" claim_due_keys", 1, claim("", queue...)...))
	}

	// A claim from a retry queue also examines the main queue's due rows, up to its limit.
	require.Equal(t, []string{"+"}, r.statement(t, 500, "inbox_sqlqueue.sql claim_due_keys", 0, claim("", rowformat.RetryQueue("billing"), "")...))

	// A claim from a retry queue compares its row with only the first row of the key in the main queue.
	execute(t, r.db, `UPDATE inbox_stored SET consumer = '`+rowformat.RetryQueue("billing")+`' WHERE seq = 3003`)
	require.Equal(t, []string{"3003"}, r.statement(t, 500, "inbox_sqlqueue.sql claim_bounded", 1, claim("", rowformat.RetryQueue("billing"), "")...))

	execute(t, r.db, `UPDATE outbox_messages SET topic = 'paused' WHERE seq <= 3000`)
	filter := fmt.Sprintf(`{"regexp": "^%X$"}`, "orders")
	require.Equal(t, []string{"z"}, r.statement(t, 500, "outbox.sql list_claimable_keys", 0, filter, "", 20))
	require.Equal(t, []string{"6001"}, r.statement(t, 500, "outbox.sql claim_topics", 1, claim(`["7A"]`, filter)...))
}

// A cursor must limit the index range even if many rows have its time.
func TestE1_ListsResumeAmongEqualTimes(t *testing.T) {
	t.Parallel()
	r := backlogs(t)
	now := time.Now().UnixMicro() - time.Minute.Microseconds()
	execute(t, r.db, fmt.Sprintf(`INSERT INTO inbox_messages (consumer, message_id, recorded_at) SELECT 'audit', i, %d FROM %s`, now, numbers(3000)),
		fmt.Sprintf(`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, last_failed_at) SELECT 'mail', i, '', 1, '', %d FROM %s`, now, numbers(3000)))

	// The last row of a page is repeated as the next cursor.
	require.Equal(t, []string{"5001", "5002", "5002"}, r.statement(t, 300, "console.sql list_inbox_unfinished", 0, "accepted", "", "", "", false, 1, 5000, 2, ""))
	require.Equal(t, []string{"5001", "5002", "5002"}, r.statement(t, 300, "console.sql list_outbox_unfinished", 0, "pending", "", "", "", false, 1, 5000, 2, ""))
	require.Equal(t, []string{"1999", "1998", "1998"}, r.statement(t, 300, "console.sql list_inbox_failing", 3, "", "", "", 0, now, "mail", "2", 2))
	require.Equal(t, []string{"1999", "1998", "1998"}, r.statement(t, 300, "console.sql list_inbox_processed", 3, "", now, "audit", "2", 2))
}

// B8: identifying the original of each duplicate in a batch reads no extra rows. A batch of 500
// duplicates reads 2,707 rows on MariaDB.
func TestB8_BatchOfDuplicatesReadsLittle(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	work := uow.New(uow.SQL(db), dialect.MySQL)
	store := inboxstore.New(work)

	keys := make([]inbox.Key, 500)
	for i := range keys {
		keys[i] = inbox.Key{Consumer: "billing", MessageID: fmt.Sprint(i)}
	}

	begin := func() error {
		return work.Do(t.Context(), func(ctx context.Context) error {
			_, err := inboxtest.Protocol(store).TryBeginBatch(ctx, keys)
			return err
		})
	}

	require.NoError(t, begin())
	reader{db}.atMost(t, 2800, "a batch of duplicates", begin)
}
