//go:build extended

// Package statements tests which rows the SQL of the built-in dialects reads and changes. It inserts the rows
// directly, so that every combination of states is cheap.
package statements

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var pool = harness.Pool{PostgresDriver: "postgres", Connections: 1}

func TestMain(m *testing.M) { pool.Main(m) }

const (
	dedup    = "inbox_messages"
	stored   = "inbox_stored"
	failures = "inbox_failures"
	outbox   = "outbox_messages"

	retries = "c" + rowformat.RetrySuffix // the retry queue of c, the consumer under test
)

// The states of a deduplication record.
const (
	recordAccepted  = "a"
	recordLeased    = "l"
	recordProcessed = "p"
)

var start = time.Now()

// micros returns the Unix time, in microseconds, that is a number of hours from now.
func micros(hours int) int64 { return start.Add(time.Duration(hours) * time.Hour).UnixMicro() }

// row is a row of any table. Every lease has the token "token".
type row struct {
	table       string
	seq         int
	queue       string // or the consumer, in a table without queues
	id          string
	state       string // an outbox row uses the names of inbox_stored
	topic       string
	tenant      string
	key         string // the idempotency key
	orderingKey string
	metadata    string
	attempt     int // the number of claims
	failures    int
	at          int // the due or finish time, in hours from now
	until       int // the end of the lease, in hours from now
}

func (r row) String() string { return r.table + " " + r.queue + " " + r.id }
func (r row) leased() bool   { return r.state == "leased" || r.state == recordLeased }
func (r row) finished() bool {
	return r.state == "processed" || r.state == "canceled" || r.state == "dead"
}

type database struct {
	*harness.Database
	work *uow.UnitOfWork
}

func borrow(t *testing.T, engine string) database {
	db := pool.Borrow(t, engine)
	return database{Database: db, work: uow.New(db.Beginner, db.Dialect)}
}

// onEachDatabase numbers the rows, and runs test on databases that hold them.
func onEachDatabase(t *testing.T, rows []row, test func(*testing.T, database)) {
	for i := range rows {
		rows[i].seq = 1000 + i
	}

	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			d := borrow(t, engine)
			d.insert(t, rows)
			test(t, d)
		})
	}
}

// time returns the value of a time column that is a number of hours from now.
func (d database) time(hours int) string {
	if d.Engine == "postgres" {
		return time.UnixMicro(micros(hours)).Format(time.RFC3339Nano)
	}
	return fmt.Sprint(micros(hours))
}

// nullUnless returns value if the condition holds, and otherwise nil.
func nullUnless(condition bool, value any) any {
	if condition {
		return value
	}
	return nil
}

// columnValues holds a table row by column. nil is NULL.
type columnValues map[string]any

// insert uses one statement for all rows with the same table and columns.
func (d database) insert(t *testing.T, rows []row) {
	tuplesByTarget := map[string][]string{}
	for _, r := range rows {
		for _, values := range d.tableRows(r) {
			columns := slices.Sorted(maps.Keys(values))

			var literals []string
			for _, column := range columns {
				literals = append(literals, literal(values[column]))
			}

			target := r.table + " (" + strings.Join(columns, ", ") + ")"
			tuplesByTarget[target] = append(tuplesByTarget[target], "("+strings.Join(literals, ",")+")")
		}
	}

	for target, tuples := range tuplesByTarget {
		d.exec(t, "INSERT INTO "+target+" VALUES "+strings.Join(tuples, ","))
	}
}

func literal(value any) string {
	if value == nil {
		return "NULL"
	}
	return fmt.Sprintf("'%v'", value)
}

// tableRows returns the rows with which the dialect stores r.
func (d database) tableRows(r row) []columnValues {
	switch r.table {
	case failures:
		return []columnValues{{
			"consumer":       r.queue,
			"message_id":     r.id,
			"topic":          "",
			"attempts":       r.failures,
			"last_error":     "",
			"last_failed_at": d.time(r.at),
		}}
	case dedup:
		return d.recordRows(r)
	default:
		return []columnValues{d.queueRow(r)}
	}
}

// messageColumns returns the columns that deduplication records share with the rows of queues.
func (d database) messageColumns(r row) columnValues {
	return columnValues{
		"message_id":      r.id,
		"tenant_id":       r.tenant,
		"idempotency_key": nullUnless(r.key != "", r.key),
		"lease_until":     nullUnless(r.leased(), d.time(r.until)),
	}
}

func (d database) recordRows(r row) []columnValues {
	record := d.messageColumns(r)
	record["consumer"] = r.queue
	record["state"] = r.state
	record["receipt"] = nullUnless(r.leased(), "token")
	record["recorded_at"] = d.time(r.at)

	if d.Engine != "mariadb" || r.key == "" {
		return []columnValues{record}
	}

	// MySQL reserves an idempotency key with a second row.
	keyID := `\0` + r.tenant + `\0` + r.key
	return []columnValues{record, {"consumer": r.queue, "message_id": keyID, "state": "k", "owner": r.id}}
}

// outboxStates has the states whose names differ from those in inbox_stored.
var outboxStates = map[string]string{"accepted": "pending", "processed": "forwarded"}

func (d database) queueRow(r row) columnValues {
	metadata := cmp.Or(r.metadata, "{}")
	values := d.messageColumns(r)
	maps.Copy(values, columnValues{
		"seq":          r.seq,
		"state":        r.state,
		"topic":        r.topic,
		"ordering_key": nullUnless(r.orderingKey != "", r.orderingKey),
		"payload":      "",
		"metadata":     metadata,
		"attempt":      r.attempt,
		"rejections":   r.failures,
		"due_at":       d.time(r.at),
		"lease_owner":  nullUnless(r.leased(), "owner"),
		"lease_token":  nullUnless(r.leased(), "token"),
		"last_error":   nullUnless(r.state == "dead" || r.failures > 0, "failed"),
		"finished_at":  nullUnless(r.finished(), d.time(r.at)),
	})

	if r.table == outbox {
		values["state"] = cmp.Or(outboxStates[r.state], r.state)
	} else {
		values["consumer"] = r.queue
	}

	if d.Engine == "mariadb" {
		values["lane"] = nullUnless(r.orderingKey != "" && !r.finished(), r.orderingKey)
		values["metadata"] = strings.ReplaceAll(metadata, `\`, `\\`)
	}

	return values
}

func (d database) exec(t *testing.T, query string) {
	_, err := d.Exec(query)
	require.NoError(t, err)
}

// text returns the statement "FILE.NAME", or "" if only other dialects have it.
func (d database) text(t *testing.T, statement string) string {
	file, name, _ := strings.Cut(statement, ".")
	load := func(d dialect.Dialect) string {
		queries, err := d.Load(file + ".sql")
		require.NoError(t, err)
		return queries[name]
	}

	text := load(d.Dialect)
	exists := text != "" || load(dialect.SQLite) != "" || load(dialect.Postgres) != ""
	require.True(t, exists, "no dialect has %s", statement)
	return text
}

// transaction is always rolled back.
type transaction struct {
	database
	t   *testing.T
	ctx context.Context
}

// try runs fn in a transaction, and rolls it back.
func (d database) try(t *testing.T, fn func(transaction)) {
	rollBack := errors.New("roll back")
	err := d.work.Do(t.Context(), func(ctx context.Context) error {
		fn(transaction{database: d, t: t, ctx: ctx})
		return rollBack
	})
	require.ErrorIs(t, err, rollBack)
}

// subtest is like try, in a subtest. fn reports failures to the transaction's t.
func (d database) subtest(t *testing.T, name string, fn func(transaction)) {
	t.Run(name, func(t *testing.T) { d.try(t, fn) })
}

// query returns the result as text. Booleans are 0 or 1, and NULL is empty.
func (tx transaction) query(query string, columns int, values ...any) (result [][]string) {
	conn, err := backend.Of(tx.work).StoreConn(tx.ctx)
	require.NoError(tx.t, err)
	rows, err := conn.Query(tx.ctx, query, values...)
	require.NoError(tx.t, err)

	require.NoError(tx.t, sqlrows.Each(rows, func(scan sqlrows.Scan) error {
		dest := make([]any, columns)
		texts := make([]string, columns)

		for i := range dest {
			dest[i] = new(sql.NullString)
		}

		err := scan(dest...)
		for i := range dest {
			text := dest[i].(*sql.NullString).String
			texts[i] = cmp.Or(map[string]string{"true": "1", "false": "0"}[text], text)
		}

		result = append(result, texts)
		return err
	}))

	return result
}

// column returns the result of a query that has one column.
func (tx transaction) column(query string) []string { return slices.Concat(tx.query(query, 1)...) }

// execute runs SQL that returns no rows.
func (tx transaction) execute(query string) { tx.query(query, 0) }

// A snapshot has the content of all rows, by the result of [row.String].
type snapshot map[string]string

// committed returns a snapshot from a separate transaction.
func (d database) committed(t *testing.T) (rows snapshot) {
	d.try(t, func(tx transaction) { rows = tx.snapshot() })
	return rows
}

func (tx transaction) snapshot() snapshot {
	// On MySQL, the row of an idempotency key counts as part of its message.
	recordID := "message_id"
	if tx.Engine == "mariadb" {
		recordID = "coalesce(owner, message_id)"
	}

	queued := []string{"message_id", "state", "ordering_key", "due_at", "lease_owner", "lease_until", "attempt", "finished_at"}
	columnsByTable := map[string][]string{
		dedup:    {"consumer", recordID, "state", "recorded_at", "lease_until"},
		failures: {"consumer", "message_id", "attempts"},
		stored:   slices.Concat([]string{"consumer"}, queued, []string{"stripped", "must_run"}),
		outbox:   append([]string{"''"}, queued...),
	}

	rows := snapshot{}
	for table, columns := range columnsByTable {
		query := "SELECT " + strings.Join(columns, ", ") + " FROM " + table + " ORDER BY 3"
		for _, r := range tx.query(query, len(columns)) {
			rows[row{table: table, queue: r[0], id: r[1]}.String()] += strings.Join(r, " ")
		}
	}

	return rows
}

// changes lists the rows that were inserted (+), deleted (-) or updated (~) since a snapshot.
func (tx transaction) changes(before snapshot) (list []string) {
	after := tx.snapshot()
	for name, content := range after {
		if before[name] == "" {
			list = append(list, "+"+name)
		} else if before[name] != content {
			list = append(list, "~"+name)
		}
	}

	for name := range before {
		if after[name] == "" {
			list = append(list, "-"+name)
		}
	}

	return list
}

func where(rows []row, matches func(row) bool) (found []row) {
	for _, r := range rows {
		if matches(r) {
			found = append(found, r)
		}
	}
	return found
}

// requireSame is like require.ElementsMatch, but is fast and prints a short difference for long lists.
func requireSame(t *testing.T, want, got []string, about ...any) {
	t.Helper()
	require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got)), "%+v", about)
}
