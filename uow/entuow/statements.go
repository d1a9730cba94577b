package entuow

import (
	"context"
	"database/sql"

	entsql "entgo.io/ent/dialect/sql"
)

// connSelector implements ent's interfaces for running SQL. It is a function that selects the
// connection for each statement.
//
// The driver and its savepoints both embed one, so they share these methods. ent's builders call Exec and Query.
// ExecContext and QueryContext serve the raw SQL of ent's feature sql/execquery.
type connSelector func(ctx context.Context) (entsql.Conn, error)

func (s connSelector) Exec(ctx context.Context, query string, args, v any) error {
	conn, err := s(ctx)
	if err != nil {
		return err
	}
	return conn.Exec(ctx, query, args, v)
}

func (s connSelector) Query(ctx context.Context, query string, args, v any) error {
	conn, err := s(ctx)
	if err != nil {
		return err
	}
	return conn.Query(ctx, query, args, v)
}

func (s connSelector) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	conn, err := s(ctx)
	if err != nil {
		return nil, err
	}
	return conn.ExecContext(ctx, query, args...)
}

func (s connSelector) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	conn, err := s(ctx)
	if err != nil {
		return nil, err
	}
	return conn.QueryContext(ctx, query, args...)
}
