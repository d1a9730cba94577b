//go:build extended

package routertest_test

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const maxComparedRows = 50_000

// meter is a driver adapter that records the queries of a rehearsal, and the rows that they return.
type meter struct {
	uow.Beginner
	queries []string
	rows    int
}

var rehearsalQuery = regexp.MustCompile(`^SELECT 1, |max\(seq\), 0\) FROM|^SELECT seq, topic FROM|pg_attribute a|information_schema.columns|pragma_table_xinfo`)

func (m *meter) Begin(ctx context.Context, options sql.TxOptions) (uow.Conn, error) {
	conn, err := m.Beginner.Begin(ctx, options)
	if err != nil {
		return nil, err
	}
	return meteredConn{Conn: conn, meter: m}, nil
}

type meteredConn struct {
	uow.Conn
	meter *meter
}

func (c meteredConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	rows, err := c.Conn.Query(ctx, query, args...)
	if err != nil || !rehearsalQuery.MatchString(query) {
		return rows, err
	}

	c.meter.queries = append(c.meter.queries, query)
	return meteredRows{Rows: rows, meter: c.meter}, nil
}

type meteredRows struct {
	uow.Rows
	meter *meter
}

func (r meteredRows) Scan(dest ...any) error {
	r.meter.rows++
	return r.Rows.Scan(dest...)
}

// newMeteredHarness returns a function that delivers one message to a handler that inserts a ledger row and publishes
// an event. That function returns the rehearsal's work.
func newMeteredHarness(s *site) (deliver func() meter) {
	s.exec(`CREATE TABLE ledger (cents integer)`, `CREATE TABLE digits (n integer)`,
		`INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)`)

	m := &meter{Beginner: s.beginner}
	h := routertest.New(s, router.Config{UnitOfWork: uow.New(m, s.dialect)})
	h.Rehearse(routertest.Exemptions{Tables: []string{"digits"}})
	h.Router.AddHandler("book", "orders", h.Subscriber, "booked", nil, func(msg *message.Message) ([]*message.Message, error) {
		return []*message.Message{msg.Copy()}, s.inTransaction(h, msg, `INSERT INTO ledger VALUES (1)`)
	})
	require.NoError(s.T, h.Advance(0))

	return func() meter {
		m.queries = nil
		m.rows = 0
		require.NoError(s.T, h.Deliver("orders", message.NewMessage(watermill.NewUUID(), nil)))
		return *m
	}
}

// fillLedger replaces the ledger's rows with 10 to the power of exponent rows.
func (s *site) fillLedger(exponent int) {
	var factors []string
	for i := range exponent {
		factors = append(factors, fmt.Sprint("digits d", i))
	}
	s.exec(`DELETE FROM ledger`, `INSERT INTO ledger SELECT d0.n FROM `+strings.Join(factors, ", "))
}

func TestRehearsalCostGrowsNoFasterThanTheTables(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		deliver := newMeteredHarness(s)

		s.fillLedger(2)
		small := deliver()
		s.fillLedger(4)
		large := deliver()

		// The catalog and the outbox cost the same, and each additional row is read six times.
		require.Len(s.T, small.queries, 1+4+6+6, "the outbox's start, four catalogs, and six reads of the outbox and the ledger")
		require.Len(s.T, large.queries, len(small.queries))
		require.Equal(s.T, 6*(10_000-100), large.rows-small.rows)
		require.Empty(s.T, s.notes)
		s.requireFindings()
	}, "sqlite", "postgres", "mysql")
}

func TestRehearsalSkipsALargeTableWithoutReadingAllOfIt(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		deliver := newMeteredHarness(s)
		empty := deliver()

		s.fillLedger(5)
		first := deliver()
		second := deliver()

		require.LessOrEqual(s.T, first.rows, empty.rows+maxComparedRows+1)
		require.LessOrEqual(s.T, second.rows, empty.rows)
		require.Equal(s.T, []string{"routertest: Rehearse skips the table ledger, because it has more than 50000 rows"}, s.notes)
		s.requireFindings()

		// SQLite computes only the rows that it returns.
		if s.dialect.Name != dialect.SQLite.Name {
			for _, query := range first.queries {
				require.Less(s.T, s.rowsVisitedBy(query), maxComparedRows+1000, query)
			}
		}
	}, "sqlite", "postgres", "mysql")
}

func TestRehearsalReadsOnlyNewOutboxRows(t *testing.T) {
	const oldRows = 2000

	onEachDatabase(t, func(s *site) {
		h := routertest.New(s, router.Config{UnitOfWork: uow.New(s.beginner, s.dialect)})
		require.NoError(s.T, h.Work.Do(s.Context(), func(ctx context.Context) error {
			var old []*message.Message
			for i := range oldRows {
				old = append(old, message.NewMessageWithContext(ctx, strconv.Itoa(i), nil))
			}
			return h.Outbox.Publisher().Publish("old", old...)
		}))
		require.Len(s.T, h.Published("old"), oldRows)
		if s.dialect.Name == dialect.Postgres.Name {
			s.exec("ANALYZE outbox_messages")
		}

		checked := 0
		for _, query := range newMeteredHarness(s)().queries {
			if !strings.Contains(query, "seq") {
				continue
			}
			checked++

			if s.dialect.Name == dialect.SQLite.Name {
				var id, parent, unused int
				var plan string
				require.NoError(s.T, s.pool.QueryRow("EXPLAIN QUERY PLAN "+query).Scan(&id, &parent, &unused, &plan))
				require.Contains(s.T, plan, "SEARCH", query)
			} else {
				require.Less(s.T, s.rowsVisitedBy(query), 10, query)
			}
		}

		require.Equal(s.T, 7, checked, "the highest row number, and six snapshots")
	}, "sqlite", "postgres", "mysql")
}

// rowsVisitedBy runs query, and returns how many rows PostgreSQL or MySQL has read for it.
func (s *site) rowsVisitedBy(query string) int {
	counter := `SELECT coalesce(sum(seq_tup_read + coalesce(idx_tup_fetch, 0)), 0)::bigint FROM pg_stat_xact_user_tables`
	if s.dialect.Name == dialect.MySQL.Name {
		counter = `SHOW SESSION STATUS WHERE variable_name IN ('Handler_read_next', 'Handler_read_prev', 'Handler_read_rnd_next')`
	}

	tx, err := s.pool.Begin()
	require.NoError(s.T, err)
	defer func() { _ = tx.Rollback() }()

	before := s.sumLastColumn(tx, counter)
	_, err = tx.Exec(query)
	require.NoError(s.T, err)
	return s.sumLastColumn(tx, counter) - before
}

func (s *site) sumLastColumn(tx *sql.Tx, query string) (sum int) {
	rows, err := tx.Query(query)
	require.NoError(s.T, err)
	defer rows.Close()

	var value int
	destinations := []any{&value}
	if s.dialect.Name == dialect.MySQL.Name {
		destinations = []any{new(string), &value}
	}

	for rows.Next() {
		require.NoError(s.T, rows.Scan(destinations...))
		sum += value
	}
	require.NoError(s.T, rows.Err())
	return sum
}
