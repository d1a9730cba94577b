package optional

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/queryplan"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Tx runs a feature's statements, by name, in one transaction.
type Tx struct {
	conn    uow.Conn
	queries dialect.Queries
	planner *queryplan.Planner
}

// Has reports whether the dialect has the statement.
func (t Tx) Has(name string) bool { return t.queries[name] != "" }

// Require runs the statement "available", if the dialect has it, and fails if that reports false.
// Call it where a table in the wrong schema would not make the other statements fail.
func (t Tx) Require(ctx context.Context) error {
	if !t.Has("available") {
		return nil
	}
	var available bool
	if _, err := t.Row(ctx, "available", nil, &available); err != nil || available {
		return err
	}
	return errNoTables
}

// Exec runs a statement and returns the number of rows affected.
func (t Tx) Exec(ctx context.Context, name string, args ...any) (int64, error) {
	return queryplan.Run(ctx, t.planner, t.queries, name, func(query string) (int64, error) { return t.conn.Exec(ctx, query, args...) })
}

// Each runs a statement and calls fn for each row. fn must not run other statements.
func (t Tx) Each(ctx context.Context, name string, args []any, fn func(uow.Rows) error) error {
	rows, err := queryplan.Run(ctx, t.planner, t.queries, name, func(query string) (uow.Rows, error) { return t.conn.Query(ctx, query, args...) })
	if err != nil {
		return err
	}
	return sqlrows.Each(rows, func(sqlrows.Scan) error { return fn(rows) })
}

// Row runs a statement that returns at most one row, and scans that row into dest.
func (t Tx) Row(ctx context.Context, name string, args []any, dest ...any) (found bool, err error) {
	err = t.Each(ctx, name, args, func(rows uow.Rows) error {
		found = true
		return rows.Scan(dest...)
	})
	return found, err
}
