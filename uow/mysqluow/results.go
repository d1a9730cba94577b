package mysqluow

import (
	"context"
	"database/sql/driver"
	"io"
	"reflect"
)

// The wrappers in this file implement optional driver interfaces that the wrapped value may lack,
// for example under a tracing driver. In that case they fall back to the defaults of database/sql.

// stmt wraps a prepared statement with the same checks as conn. [conn.beforeStatement] rejects the statement if the
// server has rolled back the transaction, and [conn.recordError] records such a rollback. The checks are repeated at
// every execution, because the rollback may have happened since the statement was prepared.
//
// Each execution also sets hasRunStatement. conn then rejects DDL in a unit of work, because its implicit commit would
// commit this statement's writes early.
type stmt struct {
	driver.Stmt
	c     *conn
	query string
}

func (s stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	if err := s.c.beforeStatement(s.query); err != nil {
		return nil, err
	}

	s.c.hasRunStatement = true
	if contextStmt, ok := s.Stmt.(driver.StmtExecContext); ok {
		result, err := contextStmt.ExecContext(ctx, args)
		return result, s.c.recordError(err)
	}

	result, err := s.Exec(plainValues(args))
	return result, s.c.recordError(err)
}

func (s stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	if err := s.c.beforeStatement(s.query); err != nil {
		return nil, err
	}

	s.c.hasRunStatement = true
	if contextStmt, ok := s.Stmt.(driver.StmtQueryContext); ok {
		return s.c.wrapRows(contextStmt.QueryContext(ctx, args))
	}

	return s.c.wrapRows(s.Query(plainValues(args)))
}

// CheckNamedValue converts an argument as the wrapped driver would. database/sql asks the connection only if the
// statement lacks this method, so the wrapper must do that fallback itself.
func (s stmt) CheckNamedValue(value *driver.NamedValue) error {
	if checker, ok := s.Stmt.(driver.NamedValueChecker); ok {
		return checker.CheckNamedValue(value)
	}
	return s.c.CheckNamedValue(value)
}

// plainValues converts args for the methods of driver.Stmt that take no context.
func plainValues(args []driver.NamedValue) []driver.Value {
	plain := make([]driver.Value, len(args))
	for i, arg := range args {
		plain[i] = arg.Value
	}
	return plain
}

// rows wraps a result set to detect a rollback by the server. A locking read can deadlock after it
// has returned some rows, or even during Close.
type rows struct {
	driver.Rows
	c *conn
}

// wrapRows wraps the result of a query, and counts it as open until it is closed.
//
// While the count is positive, conn.beforeStatement rejects other statements, which the driver would misreport as a
// broken connection.
func (c *conn) wrapRows(inner driver.Rows, err error) (driver.Rows, error) {
	if err != nil {
		return nil, c.recordError(err)
	}

	c.openResults++
	return rows{Rows: inner, c: c}.withColumnScanner(), nil
}

func (r rows) Next(dest []driver.Value) error { return r.recordReadError(r.Rows.Next(dest)) }

func (r rows) Close() error {
	r.c.openResults--
	return r.c.recordError(r.Rows.Close())
}

// recordReadError passes err to [conn.recordError], which records a rollback by the server. It skips io.EOF, which only
// marks the end of the rows.
func (r rows) recordReadError(err error) error {
	if err == io.EOF { //nolint:errorlint // database/sql compares in the same way
		return err
	}
	return r.c.recordError(err)
}

func (r rows) HasNextResultSet() bool {
	more, ok := r.Rows.(driver.RowsNextResultSet)
	return ok && more.HasNextResultSet()
}

func (r rows) NextResultSet() error {
	if more, ok := r.Rows.(driver.RowsNextResultSet); ok {
		return r.recordReadError(more.NextResultSet())
	}
	return io.EOF
}

func (r rows) ColumnTypeDatabaseTypeName(i int) string {
	if column, ok := r.Rows.(driver.RowsColumnTypeDatabaseTypeName); ok {
		return column.ColumnTypeDatabaseTypeName(i)
	}
	return ""
}

func (r rows) ColumnTypeLength(i int) (length int64, ok bool) {
	if column, has := r.Rows.(driver.RowsColumnTypeLength); has {
		return column.ColumnTypeLength(i)
	}
	return 0, false
}

func (r rows) ColumnTypeNullable(i int) (nullable, ok bool) {
	if column, has := r.Rows.(driver.RowsColumnTypeNullable); has {
		return column.ColumnTypeNullable(i)
	}
	return false, false
}

func (r rows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	if column, has := r.Rows.(driver.RowsColumnTypePrecisionScale); has {
		return column.ColumnTypePrecisionScale(i)
	}
	return 0, 0, false
}

func (r rows) ColumnTypeScanType(i int) reflect.Type {
	if column, ok := r.Rows.(driver.RowsColumnTypeScanType); ok {
		return column.ColumnTypeScanType(i)
	}
	return reflect.TypeFor[any]()
}
