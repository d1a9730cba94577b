package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// scanStoreRow runs a query without arguments in the transaction of ctx, and scans its first row as scanFirstRow does.
// It uses [internalAPI.StoreConn], so the query sees the same tables as the stores, and may have several steps on MySQL.
func (w *UnitOfWork) scanStoreRow(ctx context.Context, query string, dest ...any) (err error) {
	conn, err := backend.Of(w).StoreConn(ctx)
	if err != nil {
		return err
	}
	return scanFirstRow(ctx, conn, query, nil, dest...)
}

// scanFirstRow scans the first row of a query into dest. If there is no row, it leaves dest unchanged and returns nil.
func scanFirstRow(ctx context.Context, conn Conn, query string, args []any, dest ...any) (err error) {
	rows, err := conn.Query(ctx, query, args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()

	if rows.Next() {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
	}

	return rows.Err()
}

// forEachRow runs a query without arguments, and calls fn for every row. It stops at the first error of fn.
func forEachRow(ctx context.Context, conn Conn, query string, fn func(Rows) error) (err error) {
	rows, err := conn.Query(ctx, query)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()

	for rows.Next() {
		if err := fn(rows); err != nil {
			return err
		}
	}

	return rows.Err()
}
