//go:build extended

package cost_test

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing/fstest"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var (
	heading = regexp.MustCompile(`(?m)^-- name: (\w+)\n`)
	number  = regexp.MustCompile(`\b\d+\b`)

	// The dialect quotes the name of the file inbox_failures.sql in a label, because a table has that name too.
	label = regexp.MustCompile(`/\* \W?(\w+)\W?(\.sql \w+) \*/`)
)

// labeled returns a copy of d in which each statement starts with a comment "FILE NAME", and the
// list of these labels.
func labeled(d dialect.Dialect) (_ dialect.Dialect, statements []string) {
	files := fstest.MapFS{}
	for _, file := range must(fs.Glob(d.SQL, "*.sql")) {
		text := heading.ReplaceAll(must(fs.ReadFile(d.SQL, file)), []byte("${0}/* "+file+" ${1} */\n"))
		files[file] = &fstest.MapFile{Data: text}
		for name := range must(d.Queries(file)) {
			statements = append(statements, file+" "+name)
		}
	}

	d.SQL = files
	slices.Sort(statements)
	return d, statements
}

// cost is the work of a statement. Only Postgres counts buffers.
type cost struct{ rows, buffers int64 }

// use is a statement together with the operation that ran it.
type use struct{ statement, operation string }

// costs holds the highest cost of each use.
type costs map[use]cost

// runaway is the number of rows after which a statement aborts its operation.
const runaway = 500_000

// meter is a driver adapter that measures each labeled statement. Its pool has one connection.
// It ignores cancellation, which would replace that connection and its cached plans.
type meter struct {
	uow.Beginner
	// count returns the connection's counters. If it is nil, the meter records zero costs.
	count func(*sql.Tx) (cost, error)
	// limits lists the constants that are replaced with loweredLimit, by statement.
	limits map[string][]int

	mu        sync.Mutex
	costs     costs
	operation string
	abort     context.CancelFunc
}

// start attributes the following statements to an operation.
func (m *meter) start(operation string, abort context.CancelFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.operation = operation
	m.abort = abort
}

// take returns the costs since the previous call.
func (m *meter) take() costs {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.costs
	m.costs = costs{}
	return taken
}

func (m *meter) record(statement string, c cost) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if c.rows >= runaway {
		m.abort()
	}

	if u := (use{statement, m.operation}); u.operation != "" {
		if statement == "inbox_dedup.sql mark_processed_one_restoring" { // it replaces mark_processed_one in small tables, so the two are compared
			m.costs[u] = cost{}
			u.statement = "inbox_dedup.sql mark_processed_one"
		}
		m.costs[u] = cost{max(m.costs[u].rows, c.rows), max(m.costs[u].buffers, c.buffers)}
	}
}

func (m *meter) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := m.Beginner.Begin(context.WithoutCancel(ctx), opts)
	if err != nil {
		return nil, err
	}
	return &meteredConn{Conn: conn, meter: m}, nil
}

// Look uses a transaction, because Postgres may reset its counters between transactions.
func (m *meter) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	conn, err := m.Begin(ctx, sql.TxOptions{ReadOnly: true})
	if err != nil {
		return nil, err
	}

	rows, err := conn.Query(ctx, query, args...)
	if err != nil {
		return nil, errors.Join(err, conn.Rollback(ctx))
	}

	return &closingRows{Rows: rows, closed: sync.OnceValue(func() error { return conn.Commit(ctx) })}, nil
}

// meteredConn measures a statement from its label to the next label or the end of the transaction.
// That includes the later steps of a MySQL statement, which have no label.
type meteredConn struct {
	uow.Conn
	meter *meter

	current string
	before  cost
}

// next records the cost of the current statement and starts to measure another.
func (c *meteredConn) next(statement string) {
	var now cost
	if c.meter.count != nil {
		var err error
		if now, err = c.meter.count(c.Native().(*sql.Tx)); err != nil {
			c.current = "" // the transaction has failed, which the library reports
			return
		}
	}

	if c.current != "" {
		c.meter.record(c.current, cost{now.rows - c.before.rows, now.buffers - c.before.buffers})
	}

	c.current = statement
	c.before = now
}

// prepare starts the measurement of a statement and lowers its limits.
func (c *meteredConn) prepare(query string, args []any) (string, []any) {
	if m := label.FindStringSubmatch(query); m != nil {
		c.next(m[1] + m[2])
	} else if strings.HasPrefix(query, "EXPLAIN ") { // optional.Table.Check has no SQL file
		c.next("privilege check")
	}

	limits := c.meter.limits[c.current]
	if limits == nil {
		return query, args
	}

	args = slices.Clone(args)
	for i, arg := range args {
		if n, ok := arg.(int); ok && slices.Contains(limits, n) {
			args[i] = loweredLimit
		}
	}

	return lowerLimits(c.current, query, limits), args
}

// lowered caches the results of lowerLimits, because the regular expression takes longer than most statements.
var lowered sync.Map

// lowerLimits replaces a statement's limits in one of its queries with loweredLimit.
func lowerLimits(statement, query string, limits []int) string {
	key := [2]string{statement, query}
	if cached, ok := lowered.Load(key); ok {
		return cached.(string)
	}

	query = number.ReplaceAllStringFunc(query, func(text string) string {
		if n, _ := strconv.Atoi(text); slices.Contains(limits, n) {
			return strconv.Itoa(loweredLimit)
		}
		return text
	})

	lowered.Store(key, query)
	return query
}

func (c *meteredConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	query, args = c.prepare(query, args)
	return c.Conn.Exec(context.WithoutCancel(ctx), query, args...)
}

func (c *meteredConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	query, args = c.prepare(query, args)
	return c.Conn.Query(context.WithoutCancel(ctx), query, args...)
}

func (c *meteredConn) Commit(ctx context.Context) error {
	c.next("")
	return c.Conn.Commit(context.WithoutCancel(ctx))
}

func (c *meteredConn) Rollback(ctx context.Context) error {
	c.next("")
	return c.Conn.Rollback(context.WithoutCancel(ctx))
}

// closingRows calls closed after it has closed the rows.
type closingRows struct {
	uow.Rows
	closed func() error
}

func (r *closingRows) Close() error { return errors.Join(r.Rows.Close(), r.closed()) }
