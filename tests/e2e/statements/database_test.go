// Package statements tests which rows the SQL of the built-in dialects reads and changes. It inserts the rows
// directly, so that every combination of states is cheap.
package statements

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var pool = harness.Pool{PostgresDriver: "postgres", Connections: 1}

func TestMain(m *testing.M) { pool.Main(m) }

const (
	dedup, stored, failures, outbox = "inbox_messages", "inbox_stored", "inbox_failures", "outbox_messages"

	retries = "c" + rowformat.RetrySuffix // the retry queue of c, the consumer under test
)

var start = time.Now()

func micros(hours int) int64 { return start.Add(time.Duration(hours) * time.Hour).UnixMicro() }

// row is a row of any table. Every lease has the token "token".
type row struct {
	table, queue, id, state             string
	topic, tenant, key, order, metadata string
	seq, attempt, failures              int
	at, until                           int // hours from now: the due or finish time, and the end of the lease
}

func (r row) String() string { return r.table + " " + r.queue + " " + r.id }
func (r row) leased() bool   { return r.state == "leased" || r.state == "l" }
func (r row) finished() bool { return r.state == "processed" || r.state == "dead" }

type database struct {
	*harness.Database
	work *uow.UnitOfWork
}

func borrow(t *testing.T, engine string) database {
	db := pool.Borrow(t, engine)
	return database{db, uow.New(db.Beginner, db.Dialect)}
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

func (d database) time(hours int) string {
	if d.Engine == "postgres" {
		return time.UnixMicro(micros(hours)).Format(time.RFC3339Nano)
	}
	return fmt.Sprint(micros(hours))
}

// when returns value if the condition holds, and otherwise nil.
func when(condition bool, value any) any {
	if condition {
		return value
	}
	return nil
}

func (d database) insert(t *testing.T, rows []row) {
	inserts := map[string][]string{}
	mysql := d.Engine == "mariadb"

	add := func(table, columns string, values ...any) {
		into := table + " (" + columns + ")"
		tuple := fmt.Sprintf(strings.Repeat(",'%v'", len(values))[1:], values...)
		inserts[into] = append(inserts[into], "("+strings.ReplaceAll(tuple, "'<nil>'", "NULL")+")")
	}

	for _, r := range rows {
		columns := "message_id, tenant_id, idempotency_key, receipt, lease_until"
		values := []any{r.id, r.tenant, when(r.key != "", r.key), when(r.leased(), "token"), when(r.leased(), d.time(r.until))}
		switch r.table {
		case failures:
			add(failures, "consumer, message_id, topic, attempts, last_error, last_failed_at", r.queue, r.id, "", r.failures, "", d.time(r.at))
			continue
		case dedup:
			add(dedup, columns+", consumer, state, recorded_at", append(values, r.queue, r.state, d.time(r.at))...)
			if mysql && r.key != "" {
				add(dedup, "consumer, message_id, state, owner", r.queue, `\0`+r.tenant+`\0`+r.key, "k", r.id)
			}
			continue
		case stored:
			columns = columns + ", consumer, state"
			values = append(values, r.queue, r.state)
		case outbox:
			columns = columns + ", state"
			values = append(values, cmp.Or(map[string]string{"accepted": "pending", "processed": "forwarded"}[r.state], r.state))
		}

		if mysql {
			columns = columns + ", lane"
			values = append(values, when(r.order != "" && !r.finished(), r.order))
			r.metadata = strings.ReplaceAll(r.metadata, `\`, `\\`)
		}

		add(r.table, columns+", seq, topic, ordering_key, payload, metadata, attempt, rejections, due_at, lease_owner, last_error, finished_at",
			append(values, r.seq, r.topic, when(r.order != "", r.order), "", cmp.Or(r.metadata, "{}"), r.attempt, r.failures, d.time(r.at),
				when(r.leased(), "owner"), when(r.state == "dead" || r.failures > 0, "failed"), when(r.finished(), d.time(r.at)))...)
	}

	for into, tuples := range inserts {
		d.exec(t, "INSERT INTO "+into+" VALUES "+strings.Join(tuples, ","))
	}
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
	require.True(t, text != "" || load(dialect.SQLite) != "" || load(dialect.Postgres) != "", "no dialect has %s", statement)
	return text
}

// transaction is always rolled back.
type transaction struct {
	database
	t   *testing.T
	ctx context.Context
}

func (d database) try(t *testing.T, fn func(transaction)) {
	rollBack := errors.New("roll back")
	require.ErrorIs(t, d.work.Do(t.Context(), func(ctx context.Context) error {
		fn(transaction{d, t, ctx})
		return rollBack
	}), rollBack)
}

// query returns the result as text. Booleans are 0 or 1, and NULL is empty.
func (tx transaction) query(query string, columns int, args ...any) (result [][]string) {
	conn, err := tx.work.StoreConn(tx.ctx)
	require.NoError(tx.t, err)
	rows, err := conn.Query(tx.ctx, query, args...)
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

// run returns the result of a statement, with colons between the columns.
func (tx transaction) run(statement string, columns int, args ...any) (result []string) {
	if text := tx.text(tx.t, statement); text != "" {
		for _, r := range tx.query(text, columns, args...) {
			result = append(result, strings.Join(r, ":"))
		}
	}
	return result
}

// snapshot returns the content of all rows, by name. On MySQL, the row of an idempotency key counts as part of its message.
func (tx transaction) snapshot() map[string]string {
	const queued = ", message_id, state, ordering_key, due_at, lease_owner, lease_until, attempt, finished_at"
	id := cmp.Or(map[string]string{"mariadb": "coalesce(owner,message_id)"}[tx.Engine], "message_id")
	rows := map[string]string{}
	for table, columns := range map[string]string{
		dedup: "consumer, " + id + ", state, recorded_at, lease_until", failures: "consumer, message_id, attempts", stored: "consumer" + queued, outbox: "''" + queued,
	} {
		for _, r := range tx.query("SELECT "+columns+" FROM "+table+" ORDER BY 3", strings.Count(columns, ", ")+1) {
			rows[row{table: table, queue: r[0], id: r[1]}.String()] += strings.Join(r, " ")
		}
	}

	return rows
}

// changes lists the rows that were inserted (+), deleted (-) or updated (~) since a snapshot.
func (tx transaction) changes(before map[string]string) (list []string) {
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
