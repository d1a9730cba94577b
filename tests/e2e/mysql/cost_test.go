package mysql_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// size is the number of rows of a kind.
func size(quick, full int) int {
	if os.Getenv("WATERMILL_INBOX_FULL") != "" {
		return full
	}
	return quick
}

// numbers gives i from 1 to n, without a recursion, of which the servers allow 1,000 steps.
func numbers(n int) string {
	const digit = `(SELECT 0 AS d UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 UNION ALL SELECT 5 UNION ALL SELECT 6 UNION ALL SELECT 7 UNION ALL SELECT 8 UNION ALL SELECT 9)`
	sum, from := "1", ""
	for place, power := 0, 1; power < n; place, power = place+1, power*10 {
		sum += fmt.Sprintf(" + %d * d%d.d", power, place)
		if from != "" {
			from += " JOIN "
		}
		from += fmt.Sprintf("%s AS d%d", digit, place)
	}
	return fmt.Sprintf("(SELECT i FROM (SELECT %s AS i FROM %s) AS all_of_them WHERE i <= %d) AS s", sum, from, n)
}

const micros = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`

// reader counts the rows that its one connection reads. The servers count what is in their own temporary tables too, and MariaDB by itself
// those that it passes over in an index.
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

// atMost runs an operation, which may read so many rows, whatever the tables hold.
func (r reader) atMost(t *testing.T, rows int, name string, operation func() error) {
	t.Helper()
	before, began := r.total(t), time.Now()
	require.NoError(t, operation(), name)
	took := time.Since(began)
	read := r.total(t) - before
	t.Logf("%-28s reads %6d rows in %s", name, read, took.Round(100*time.Microsecond))
	require.LessOrEqual(t, read, rows, name)
}

// C3, C7, C11, A11: what each operation reads does not depend on how many rows are handled, forwarded, delayed, dead, or behind a
// head that waits.
func TestC3_C7_C11_CostDoesNotGrowWithTheTables(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	finished, waiting := size(50_000, 1_000_000), size(10_000, 100_000)
	fill := func(statement string, args ...any) {
		t.Helper()
		_, err := db.Exec(fmt.Sprintf(statement, args...))
		require.NoError(t, err, statement)
	}
	seq := 0
	for _, rows := range []struct {
		n                            int
		state, key, due, finished, e string
	}{
		{finished, "forwarded", "IF(i % 2 = 0, CONCAT('key-', i % 500), NULL)", micros + " - 3600000000", micros + " - 1800000000 + i", "NULL"},
		{waiting, "pending", "NULL", micros + " + 86400000000", "NULL", "NULL"},
		{waiting, "dead", "NULL", micros + " - 3600000000", micros + " - 1200000000", "'broker says no'"},
		{waiting, "pending", "'parked'", micros + " + IF(i = 1, 86400000000, -3600000000)", "NULL", "NULL"},
		{300, "pending", "IF(i % 3 = 0, CONCAT('live-', i % 20), NULL)", micros + " - 60000000", "NULL", "NULL"},
	} {
		lane := rows.key
		if rows.finished != "NULL" {
			lane = "NULL"
		}
		fill(`INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, state, ordering_key, lane, due_at, finished_at, last_error)
			SELECT %d + i, 'topic', CONCAT(%d + i, ''), 'x', '{}', '%s', %s, %s, %s, %s, %s FROM %s`, seq, seq, rows.state, rows.key, lane, rows.due, rows.finished, rows.e, numbers(rows.n))
		state := map[string]string{"pending": "accepted", "forwarded": "processed"}[rows.state]
		if state == "" {
			state = rows.state
		}
		fill(`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, ordering_key, lane, due_at, finished_at, last_error)
			SELECT %d + i, 'billing', 'topic', CONCAT(%d + i, ''), 'x', '{}', '%s', %s, %s, %s, %s, %s FROM %s`, seq, seq, state, rows.key, lane, rows.due, rows.finished, rows.e, numbers(rows.n))
		seq += rows.n
	}
	fill(`INSERT INTO outbox_messages_ids SELECT CONCAT('i', topic, 0x00, message_id), seq FROM outbox_messages`)
	fill(`INSERT INTO inbox_messages (consumer, message_id, state) SELECT consumer, message_id, IF(state = 'processed', 'p', 'a') FROM inbox_stored WHERE state <> 'dead'`)
	fill(`INSERT INTO inbox_messages (consumer, message_id, recorded_at) SELECT 'shipping', i, %s - 86400000000 + i FROM %s`, micros, numbers(finished))
	for _, table := range []string{"outbox_messages", "inbox_stored"} {
		fill(`INSERT INTO %s_numbers (id) VALUES (%d)`, table, seq>>20+1)
	}
	fill(`ANALYZE TABLE outbox_messages, outbox_messages_ids, inbox_messages, inbox_stored`)

	r := reader{db}
	work := uow.New(uow.SQL(db), dialect.MySQL)
	out, in := outboxstore.New(work), inboxstore.New(work)
	begin := func(id string, want inbox.Outcome) func() error {
		return func() error {
			return work.Do(t.Context(), func(ctx context.Context) error {
				outcome, err := in.TryBegin(ctx, inbox.Key{Consumer: "shipping", MessageID: id, IdempotencyKey: id})
				require.Equal(t, want, outcome)
				return err
			})
		}
	}
	r.atMost(t, 20, "stage an inbox row", begin("fresh", inbox.Fresh))
	r.atMost(t, 20, "skip a duplicate", begin("17", inbox.Duplicate))
	r.atMost(t, 20_000, "purge 1,000 handled", func() error {
		n, err := in.Purge(t.Context(), inboxstore.Retention{Processed: time.Hour}, 1000)
		require.EqualValues(t, 1000, n)
		return err
	})
	envelope := func(id string) outboxstore.Envelope {
		return outboxstore.Envelope{Topic: "topic", Message: message.NewMessage(id, []byte("x")), IdempotencyKey: "key " + id}
	}
	r.atMost(t, 50, "stage an outbox row", func() error { _, err := out.AppendOwn(t.Context(), envelope("fresh")); return err })
	r.atMost(t, 50, "stage it again", func() error { _, err := out.AppendOwn(t.Context(), envelope("fresh")); return err })
	claims := func(name string, source interface {
		Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error)
		Release(ctx context.Context, releases []outboxstore.Release) (int, error)
		Stats(ctx context.Context) (outboxstore.Stats, error)
	}) []outboxstore.Lease {
		var leases []outboxstore.Lease
		for _, limit := range []int{1, 200} {
			var claimed []outboxstore.Claimed
			r.atMost(t, 3000+40*limit, fmt.Sprintf("%s: claim %d", name, limit), func() (err error) {
				claimed, err = source.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: limit, Lease: time.Hour})
				return err
			})
			require.Len(t, claimed, limit)
			for _, c := range claimed {
				leases = append(leases, c.Lease)
			}
		}
		r.atMost(t, 20, name+": release one", func() error {
			_, err := source.Release(t.Context(), []outboxstore.Release{{Lease: leases[0]}})
			return err
		})
		r.atMost(t, 12*outboxstore.StatsLimit, name+": stats", func() error { _, err := source.Stats(t.Context()); return err })
		return leases[1:]
	}
	leases := claims("outbox", out)
	r.atMost(t, 20*len(leases), "outbox: complete 200", func() error { _, err := out.Complete(t.Context(), leases, true); return err })
	r.atMost(t, 20_000, "outbox: purge 1,000", func() error {
		n, err := out.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Minute})
		require.EqualValues(t, 1000, n)
		return err
	})
	queue := outboxstore.NewQueue(work, outboxstore.QueueConfig{Package: "test", Statements: "stored.sql", Scope: "billing"})
	claims("stored", queue)
	r.atMost(t, 50, "accept a message", func() error {
		_, err := in.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope("fresh")})
		return err
	})
	r.atMost(t, 20, "consumers", func() error {
		names, err := in.StoredConsumers(t.Context())
		require.Equal(t, []string{"billing"}, names)
		return err
	})
	r.atMost(t, 2000, "list of all", func() error { _, err := out.List(t.Context(), outboxstore.Filter{}); return err })
}

// B8, E1: what an operator asks reads a bounded number of rows, however many are handled, published, dead, due, delayed, leased, or behind an ordering key, and
// whichever consumer has them.
func TestB8_E1_CostOfLookingDoesNotGrowWithTheTables(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	n, seq := size(20_000, 200_000), 0
	for _, rows := range []struct{ consumer, inbox, outbox, key, due, finished, lease string }{
		{"auditing", "processed", "forwarded", "NULL", micros + " - 3600000000", micros + " - 1800000000 + i", "NULL"},
		{"auditing", "dead", "dead", "NULL", micros + " - 3600000000", micros + " - 1800000000", "NULL"},
		{"billing", "accepted", "pending", "NULL", micros + " - 3600000000 + i", "NULL", "NULL"},
		{"mailing", "accepted", "pending", "NULL", micros + " + 86400000000", "NULL", "NULL"},
		{"mailing", "leased", "leased", "NULL", micros + " - 3600000000", "NULL", "1"},
		{"shipping", "accepted", "pending", "'parked'", micros + " + IF(i = 1, 86400000000, -3600000000)", "NULL", "NULL"},
		{"shipping", "accepted", "pending", "CONCAT('key-', i)", micros + " + 86400000000", "NULL", "NULL"},
	} {
		key := rows.key
		if rows.finished != "NULL" {
			key = "NULL"
		}
		const columns = "topic, message_id, payload, metadata, state, ordering_key, lane, due_at, finished_at, last_error, lease_owner, receipt, lease_until, seq"
		values := fmt.Sprintf(`'%s', CONCAT(%d + i, ''), 'x', '{}', ?, %s, %s, %s, %s, 'no rate', %s, %s, %s, %d + i FROM %s`,
			rows.consumer, seq, rows.key, key, rows.due, rows.finished, rows.lease, rows.lease, rows.lease, seq, numbers(n))
		_, err := db.Exec(`INSERT INTO outbox_messages (`+columns+`) SELECT `+values, rows.outbox)
		require.NoError(t, err)
		_, err = db.Exec(`INSERT INTO inbox_stored (consumer, `+columns+`) SELECT '`+rows.consumer+`', `+values, rows.inbox)
		require.NoError(t, err)
		seq += n
	}
	execute(t, db, `INSERT INTO outbox_messages_ids SELECT CONCAT('i', topic, 0x00, message_id), seq FROM outbox_messages`,
		`INSERT INTO inbox_messages (consumer, message_id, state) SELECT consumer, message_id, IF(state = 'processed', 'p', 'a') FROM inbox_stored WHERE state <> 'dead'`,
		`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) SELECT 'reporting', i, 'x', 1, 'no rate' FROM `+numbers(n),
		`ANALYZE TABLE outbox_messages, outbox_messages_ids, inbox_messages, inbox_stored, inbox_failures`)

	r, work := reader{db}, uow.New(uow.SQL(db), dialect.MySQL)
	in, out := inboxstore.New(work), outboxstore.New(work)
	for _, find := range []struct {
		name  string
		store interface {
			Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
		}
	}{{"inbox", in}, {"outbox", out}} {
		r.atMost(t, 300, find.name+": find by id", func() error {
			found, err := find.store.Find(t.Context(), inbox.Lookup{MessageID: fmt.Sprint(seq)})
			require.Len(t, found, 1)
			return err
		})
	}
	look := func(file, name string, most, want int, args ...any) {
		t.Helper()
		statements, err := dialect.MySQL.Load(file + ".sql")
		require.NoError(t, err)
		r.atMost(t, most, fmt.Sprint(name, " ", args[0]), func() error {
			return work.Do(t.Context(), func(ctx context.Context) error {
				conn, err := work.StoreConn(ctx)
				require.NoError(t, err)
				rows, err := conn.Query(ctx, statements[name], args...)
				require.NoError(t, err)
				defer func() { require.NoError(t, rows.Close()) }()
				found := 0
				for rows.Next() {
					found++
				}
				require.Equal(t, want, found, name)
				return rows.Err()
			})
		})
	}
	const (
		counted, looked = 1000, 51
		first, last     = -62135596800000000, 253402214400000000
		keyed           = 10_000 // of each queue
		waits           = "ing"  // what the names of all queues end with
	)
	look("console", "inbox_overview", 20*counted, 4, counted)
	look("console", "outbox_overview", 20*counted, 1, counted)
	look("console", "inbox_delayed", 20*counted, 2, counted)
	look("console", "outbox_delayed", 20*counted, 1, counted)
	for _, topic := range []string{"", "none"} { // which costs the same, and ends at the same row
		found := looked + 1
		if topic != "" {
			found = 1
		}
		for _, box := range []struct{ name, waiting, done string }{{"inbox", "accepted", "processed"}, {"outbox", "pending", "forwarded"}} {
			for _, later := range []bool{false, true} {
				look("console", box.name+"_open", 7*keyed, found, box.waiting, "", topic, "", later, first, 0, looked, waits)
			}
			look("console", box.name+"_open", 7*keyed, found, "leased", "", topic, "", false, first, 0, looked, waits)
			look("console", box.name+"_finished", 20*looked, found, box.done, "", topic, "", 0, last, 0, looked)
			look("console", box.name+"_finished", 20*looked, found, "dead", "", topic, "", 0, last, 0, looked)
		}
		look("console", "inbox_failed", 20*looked, found, "", topic, "", 0, last, "", "", looked)
		look("console", "inbox_handled", 20*looked, found, topic, last, "", "", looked)
		look("failures", "dead_errors", 20*looked, found, "", topic, "", 0, looked)
		look("failures", "failing_errors", 20*looked, found, "", topic, "", 0, looked)
	}
	latest := func(column, of string) (at int) { // a time that all of them have
		require.NoError(t, db.QueryRow(`SELECT MAX(`+column+`) FROM `+of).Scan(&at))
		return at
	}
	look("console", "inbox_failed", 20*looked, looked+1, "", "", "", 0, latest("last_failed_at", "inbox_failures"), "reporting", "5", looked)
	look("console", "inbox_handled", 20*looked, looked+1, "", latest("recorded_at", "inbox_messages WHERE state = 'p'"), "auditing", "5", looked)
	look("console", "inbox_open", 7*keyed, looked+1, "accepted", "", "", "", true, latest("due_at", "inbox_stored WHERE ordering_key IS NULL"), 3*n+n/2, looked, waits)
	look("console", "outbox_open", 7*keyed, looked+1, "pending", "", "", "", true, latest("due_at", "outbox_messages WHERE ordering_key IS NULL"), 3*n+n/2, looked, waits)
	look("failures", "refused", 30*looked, looked+3, "", "", 0, looked)
	look("find", "find_former_holder", 20*looked, 0, "", "none", looked, waits)
}

// B8: that a batch names the messages which came first costs it no row more: 500 that are all handled already take 2,707 on MariaDB.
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
			_, err := store.TryBeginBatch(ctx, keys)
			return err
		})
	}
	require.NoError(t, begin())
	reader{db}.atMost(t, 2800, "a batch of duplicates", begin)
}
