package main

import (
	"database/sql"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
)

// purgedTable is a table that has a row per message.
type purgedTable struct {
	name string
	// The retention applies to the rows in this state, from the time in the column finishedAt. Both are empty if the
	// rows are deleted with those of another table.
	state, finishedAt string
}

var (
	inboxRows  = purgedTable{"inbox_messages", "p", "recorded_at"}
	storedRows = purgedTable{"inbox_stored", "processed", "finished_at"}
	outboxRows = purgedTable{"outbox_messages", "forwarded", "finished_at"}
	riverRows  = purgedTable{"river_job", "completed", "finalized_at"}
)

// engine holds the sampling queries for a kind of server.
type engine struct {
	setup   []string
	samples int // per minute
	// These formats take a table's name.
	rows, bytes, autovacuums string
	// oldest takes the fields of a purgedTable and a cursor. It returns the next cursor and the row's age in seconds.
	oldest, firstCursor string
	clock               func(*T, *sql.Conn) serverClock
}

var postgresEngine = engine{
	setup: []string{
		`ALTER TABLE effects SET (autovacuum_enabled = off)`, // it is never purged, so the cost of analyzing it would grow
		`SET enable_seqscan = off`, `SET enable_bitmapscan = off`, `SET jit = off`,
	},
	samples: 60,
	// An exact count would prune pages and set hint bits, which changes the cost of the measured statements.
	rows:        `SELECT pg_stat_get_live_tuples('%s'::regclass)`,
	bytes:       `SELECT pg_total_relation_size('%s')`,
	autovacuums: `SELECT pg_stat_get_autovacuum_count('%s'::regclass)`,
	oldest:      `SELECT min(%[3]s)::text, extract(epoch FROM now() - min(%[3]s)) FROM %[1]s WHERE state = '%[2]s' AND %[3]s >= '%[4]s'`,
	firstCursor: "epoch",
	clock:       postgresClock,
}

var mariaEngine = engine{
	// InnoDB's row estimates come from a few pages, so the rows are counted. Uncommitted reads skip the undo log.
	setup:       []string{`SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED`},
	samples:     9,
	rows:        `SELECT count(*) FROM %s`,
	bytes:       `SELECT file_size FROM information_schema.innodb_sys_tablespaces WHERE name = concat(database(), '/%s')`,
	oldest:      `SELECT min(%[3]s), unix_timestamp(now(6)) - min(%[3]s) / 1e6 FROM %[1]s WHERE state = '%[2]s' AND %[3]s >= %[4]s`,
	firstCursor: "1",
	clock:       mariaClock,
}

// tableProbe samples a side's tables on one connection, whose CPU time is not counted.
type tableProbe struct {
	conn    *sql.Conn
	engine  engine
	tables  []purgedTable
	cursors []string // let the search for the oldest row skip the deleted rows that a snapshot retains
	cpu     serverClock
}

func newTableProbe(t *T, db database, side sustainedSide) *tableProbe {
	conn, err := db.db.Conn(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	for _, statement := range side.engine.setup {
		_, err := conn.ExecContext(t.Context(), statement)
		require.NoError(t, err, statement)
	}

	p := &tableProbe{conn: conn, engine: side.engine, tables: side.tables, cpu: side.engine.clock(t, conn)}
	for range p.tables {
		p.cursors = append(p.cursors, p.engine.firstCursor)
	}

	return p
}

// sampleUntil returns the mean live rows and the highest purge lag of the interval that ends at end.
func (p *tableProbe) sampleUntil(t *T, end time.Time, s schedule) (rows, lag float64) {
	samples := max(3, int(float64(p.engine.samples)*s.interval().Minutes()))
	step := s.interval() / time.Duration(samples)
	var live average
	for at := end.Add(step/2 - s.interval()); at.Before(end); at = at.Add(step) {
		receive(t, time.After(time.Until(at)))
		live.add(p.sum(t, p.engine.rows))
		lag = max(lag, p.oldestAge(t)-s.retention().Seconds())
		if time.Now().After(end) {
			break
		}
	}

	return live.take(), lag
}

func (p *tableProbe) oldestAge(t *T) (seconds float64) {
	for i, table := range p.tables {
		if table.state == "" {
			continue
		}

		var cursor sql.NullString
		var age sql.NullFloat64
		query := fmt.Sprintf(p.engine.oldest, table.name, table.state, table.finishedAt, p.cursors[i])
		require.NoError(t, p.conn.QueryRowContext(t.Context(), query).Scan(&cursor, &age), query)

		if cursor.Valid {
			p.cursors[i] = cursor.String
			seconds = max(seconds, age.Float64)
		}
	}

	return seconds
}

func (p *tableProbe) bytes(t *T) float64 { return p.sum(t, p.engine.bytes) }

func (p *tableProbe) autovacuums(t *T) int {
	if p.engine.autovacuums == "" {
		return 0
	}
	return int(p.sum(t, p.engine.autovacuums))
}

func (p *tableProbe) sum(t *T, format string) (total float64) {
	for _, table := range p.tables {
		var v float64
		query := fmt.Sprintf(format, table.name)
		require.NoError(t, p.conn.QueryRowContext(t.Context(), query).Scan(&v), query)
		total += v
	}
	return total
}
