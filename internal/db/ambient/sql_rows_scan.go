package ambient

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// A driver can decode each column itself. This file passes that ability of the real driver on.
//
// The source is the real driver's result. If another statement needs the connection, Yield reads the rest of the
// source into memory and closes it. A column is therefore decoded from the source before Yield, and from the stored
// row after it.

// NextRow stores the values of the row, because Yield can advance the source before the row is scanned.
func (r *yieldingRows) NextRow() error {
	if n := len(r.Columns()); len(r.current) != n {
		r.current = make([]driver.Value, n)
	}
	return r.Next(r.current)
}

// ScanColumn lets the real driver decode destinations such as slices and maps. It assigns the others from
// the stored row, because each scan of the source decodes all columns.
func (r *yieldingRows) ScanColumn(scanCtx driver.ScanContext, i int, dest any) error {
	if introspect.IsStandardDestination(dest) {
		return sql.ConvertAssign(scanCtx, dest, r.current[i])
	}
	if streaming, err := r.scanSource(i, dest); streaming {
		return err
	}
	return r.scanBuffered(scanCtx, i, dest)
}

// scanSource scans column i from the source. If Yield has advanced the source, it scans nothing and returns false.
func (r *yieldingRows) scanSource(i int, dest any) (streaming bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.streaming() {
		return false, nil
	}

	// Scan needs a destination for every column.
	targets := slices.Repeat([]any{skipColumn{}}, len(r.current))
	targets[i] = dest
	if err := r.source.Scan(targets...); err != nil {
		// A failure of the source itself takes precedence. Otherwise err wraps the decoding error with the column's
		// index and name. That wrapper is removed, because database/sql adds them again when ScanColumn returns.
		return true, r.scope.RecordError(cmp.Or(r.source.Err(), errors.Unwrap(err), err))
	}

	return true, nil
}

// skipColumn is a scan destination that discards its value.
type skipColumn struct{}

func (skipColumn) Scan(any) error { return nil }

// scanBuffered scans a column after Yield. The result must equal that of scanSource, because another
// goroutine can cause a Yield at any time.
func (r *yieldingRows) scanBuffered(scanCtx driver.ScanContext, i int, dest any) error {
	// convert is the fallback without the driver: database/sql's own conversion. cause says why the driver could not be
	// used, or is nil if the driver does no decoding. It is reported only if the conversion fails too.
	convert := func(cause error) error {
		err := sql.ConvertAssign(scanCtx, dest, r.current[i])
		if err == nil || cause == nil {
			return err
		}
		return fmt.Errorf("%w; uow: these rows were read into memory for another statement of the unit of work, and the driver "+
			"cannot decode them there (%w); scan into an sql.Scanner, or close the rows before the next statement starts", err, cause)
	}

	// Only pgx's decoding can be repeated for a stored value. It needs the connection, which WithIdleConn
	// reserves. If DriverRows fails, inner is nil, and convert gets the error as its cause.
	inner, err := introspect.DriverRows(r.origin)
	_, scansColumns := inner.(driver.RowsColumnScanner)
	decodes := scansColumns && !introspect.ScansOnlyStandardTypes(inner)
	if !decodes || r.scope.Session == nil {
		return convert(err)
	}

	typeName := r.ColumnTypeDatabaseTypeName(i)
	return r.scope.Session.WithIdleConn(func() error { // pgx's type map is not safe for concurrent use
		column, err := introspect.ReadPGXColumn(inner, typeName)
		if err != nil {
			return convert(err)
		}
		return column.Scan(r.current[i], dest)
	})
}
