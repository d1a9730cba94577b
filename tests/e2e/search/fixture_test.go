//go:build extended

// Package search_test checks the search by payload and metadata on every database: its results, and
// the limits of each statement and console request.
package search_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var pool = harness.Pool{PostgresDriver: "pgx", Connections: 4}

func TestMain(m *testing.M) { pool.Main(m) }

// seqBase is added to a message's number to form its sequence number, which then needs 64 bits.
const seqBase int64 = 1 << 40

// box is the inbox or the outbox of a database.
type box struct {
	*harness.Database
	t           *testing.T
	name, table string
}

var allEngines = []string{"sqlite", "postgres", "mariadb"}

func onEveryDatabase(t *testing.T, test func(*testing.T, *box)) { onEngines(t, allEngines, test) }

func onEngines(t *testing.T, engines []string, test func(*testing.T, *box)) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			onBothBoxes(t, pool.Borrow(t, engine), test)
		})
	}
}

func onBothBoxes(t *testing.T, db *harness.Database, test func(*testing.T, *box)) {
	t.Run("inbox", func(t *testing.T) { test(t, &box{db, t, "inbox", "inbox_stored"}) })
	t.Run("outbox", func(t *testing.T) { test(t, &box{db, t, "outbox", "outbox_messages"}) })
}

// fill describes dead messages with the numbers 1 to count, and the IDs m1, m2 and so on.
type fill struct {
	count   int
	payload string
	tied    bool // all have the same finish time, as after a bulk action
}

func (b *box) fill(f fill) {
	at := fmt.Sprint(time.Now().Add(-time.Hour).UnixMicro())
	if !f.tied {
		at += " + i"
	}
	if b.Engine == "postgres" {
		at = "'epoch'::timestamptz + (" + at + ") * interval '1 microsecond'"
	}

	columns := "seq, topic, message_id, payload, metadata, state, last_error, due_at, finished_at"
	values := fmt.Sprintf("%d + i, 'orders', CONCAT('m', i), ?, '{}', 'dead', 'declined', %s, %[2]s", seqBase, at)
	if b.name == "inbox" {
		columns = columns + ", consumer"
		values = values + ", 'billing'"
	}

	// MySQL limits a recursion to 1,000 iterations, so the numbers come from a join.
	b.exec(fmt.Sprintf(`INSERT INTO %s (%s)
		WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 499)
		SELECT %s FROM (SELECT a.i * 500 + b.i + 1 AS i FROM n AS a CROSS JOIN n AS b WHERE a.i * 500 < %d ORDER BY 1 LIMIT %[4]d) AS numbers`,
		b.table, columns, values, f.count), []byte(cmp.Or(f.payload, `{"order":0}`)))
}

func (b *box) setPayload(number int, payload string) {
	b.exec("UPDATE "+b.table+" SET payload = ? WHERE seq = ?", []byte(payload), seqBase+int64(number))
}

func (b *box) setMetadata(number int, metadata string) {
	b.exec("UPDATE "+b.table+" SET metadata = ? WHERE seq = ?", metadata, seqBase+int64(number))
}

func (b *box) exec(query string, args ...any) {
	b.t.Helper()
	_, err := b.Exec(sqlx.Rebind(sqlx.BindType(b.Engine), b.Dialect.Rewrite(query)), args...)
	require.NoError(b.t, err)
}

// padded appends spaces to text until it has size bytes.
func padded(text string, size int) string { return text + strings.Repeat(" ", size-len(text)) }
