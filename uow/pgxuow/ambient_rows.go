package pgxuow

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// yieldingRows streams a result. If another statement needs the connection, it reads the remaining rows
// into memory.
//
// On a pool, code can run a statement while it iterates over rows, because it gets a second connection. A transaction
// has only one, so its session calls Yield before that statement, possibly from another goroutine. The session is the
// object that locks the connection for each statement of an ambient database.
type yieldingRows struct {
	pgx.Rows
	scope ambient.Scope
	conn  *pgx.Conn // supplies the type map that decodes buffered rows

	mu         sync.Mutex
	closed     bool // Close was called, or Next has returned false
	isBuffered bool // Yield has read and closed Rows, and the following fields replace it
	fields     []pgconn.FieldDescription
	current    [][]byte   // the raw columns of the row that Scan reads
	remaining  [][][]byte // the rows after current
	err        error      // of the query, Scan or Values
}

// Yield implements [ambient.Reader]. It copies the current row and all remaining rows into memory.
//
// It always returns nil, because the connection is free even if the query has failed. Err returns that failure.
func (r *yieldingRows) Yield(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.isBuffered || r.closed {
		return nil
	}

	r.current = cloneRow(r.Rows.RawValues())
	r.isBuffered = true
	r.fields = slices.Clone(r.Rows.FieldDescriptions()) // pgx reuses them for the next statement

	for r.Rows.Next() {
		r.remaining = append(r.remaining, cloneRow(r.Rows.RawValues()))
	}

	r.recordQueryError()
	return nil
}

// cloneRow copies the raw columns of a row, whose memory pgx reuses for the next row.
func cloneRow(row [][]byte) [][]byte {
	row = slices.Clone(row)
	for i := range row {
		row[i] = bytes.Clone(row[i])
	}
	return row
}

// Next advances to the next row: that of the connection before Yield, and that of the buffer afterward.
func (r *yieldingRows) Next() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case !r.isBuffered:
		r.closed = !r.Rows.Next()
		if r.closed {
			r.recordQueryError()
		}
	case len(r.remaining) == 0:
		r.closed = true
	default:
		r.current = r.remaining[0]
		r.remaining[0] = nil // lets the garbage collector free the row
		r.remaining = r.remaining[1:]
	}

	return !r.closed
}

func (r *yieldingRows) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.remaining = nil
	r.Rows.Close()
	r.recordQueryError()
}

// recordQueryError stores the query's error in r.err, and passes it to the session. The session must learn of a
// deadlock, a serialization failure or an aborted transaction even if the caller never calls Err. The caller holds
// r.mu.
func (r *yieldingRows) recordQueryError() {
	if r.err == nil {
		r.err = r.scope.RecordError(r.Rows.Err())
	}
}

func (r *yieldingRows) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recordQueryError()
	return r.err
}

func (r *yieldingRows) CommandTag() pgconn.CommandTag {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Rows.CommandTag()
}

// FieldDescriptions returns a copy, because another goroutine's statement can overwrite those of pgx.
func (r *yieldingRows) FieldDescriptions() []pgconn.FieldDescription {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fields == nil {
		r.fields = slices.Clone(r.Rows.FieldDescriptions())
	}
	return r.fields
}

// RawValues returns a copy, because another goroutine's statement can overwrite pgx's buffer.
func (r *yieldingRows) RawValues() [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isBuffered {
		return r.current
	}
	return cloneRow(r.Rows.RawValues())
}

func (r *yieldingRows) Scan(dest ...any) error {
	if len(dest) == 1 {
		// A RowScanner calls the other methods of r, so r.mu must not be held.
		if scanner, ok := dest[0].(pgx.RowScanner); ok {
			return r.closeOnError(scanner.ScanRow(r))
		}
	}

	streamed := func() error { return r.Rows.Scan(dest...) }
	buffered := func(types *pgtype.Map) error { return pgx.ScanRow(types, r.fields, r.current, dest...) }
	return r.decode(streamed, buffered)
}

func (r *yieldingRows) Values() (values []any, err error) {
	streamed := func() (err error) {
		values, err = r.Rows.Values()
		return err
	}
	buffered := func(types *pgtype.Map) (err error) {
		values = make([]any, len(r.current))
		for i := range values {
			values[i], err = decodeValue(types, r.fields[i], r.current[i])
			if err != nil {
				return err
			}
		}
		return nil
	}

	err = r.decode(streamed, buffered)
	return values, err
}

// decodeValue decodes a buffered column as pgx's Rows.Values would.
func decodeValue(types *pgtype.Map, field pgconn.FieldDescription, raw []byte) (any, error) {
	known, ok := types.TypeForOID(field.DataTypeOID)
	switch {
	case raw == nil:
		return nil, nil
	case ok:
		return known.Codec.DecodeValue(types, field.DataTypeOID, field.Format, raw)
	case field.Format == pgx.TextFormatCode:
		return string(raw), nil
	}

	// The type is unknown and the format is binary, so the bytes are returned as they are.
	return raw, nil
}

// decode calls streamed if pgx still has the current row, and buffered after Yield. A failure closes the rows: pgx does
// that for streamed, and closeOnError for buffered.
//
// buffered uses the connection's type map, which is not safe for concurrent use, so it runs with the session's lock
// held. WithIdleConn takes that lock, and may call Yield on open rows, so r.mu must not be held during that call.
func (r *yieldingRows) decode(streamed func() error, buffered func(*pgtype.Map) error) error {
	if done, err := r.callIfStreaming(streamed); done {
		return err
	}

	err := r.scope.Session.WithIdleConn(func() error { return buffered(r.conn.TypeMap()) })
	return r.closeOnError(err)
}

// callIfStreaming calls fn unless Yield has run, and keeps Yield from running meanwhile. done reports whether it called
// fn.
func (r *yieldingRows) callIfStreaming(fn func() error) (done bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isBuffered {
		return false, nil
	}
	return true, fn()
}

// closeOnError returns err. If that is not nil, it also closes the rows and stores err for Err, as pgx does after a
// failed Scan.
func (r *yieldingRows) closeOnError(err error) error {
	if err == nil {
		return nil
	}

	r.Close()

	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
	return err
}

// firstRow is the result of QueryRow. It behaves like pgx's own Row, but reads from yieldingRows, so that another
// statement can run between QueryRow and Scan.
type firstRow struct{ rows pgx.Rows }

func (r firstRow) Scan(dest ...any) error {
	defer r.rows.Close()

	// DriverBytes points into the driver's buffer, which is invalid once Scan has closed the rows. pgx rejects it too.
	for _, target := range dest {
		if _, ok := target.(*pgtype.DriverBytes); ok {
			return errors.New("cannot scan into *pgtype.DriverBytes from QueryRow")
		}
	}

	found := r.rows.Next()
	if found {
		_ = r.rows.Scan(dest...) // Err returns the error
	}

	// Close the rows before reading Err, because pgx can report the query's error only after the last row. The deferred
	// Close covers the early return and a panic.
	r.rows.Close()
	if err := r.rows.Err(); err != nil {
		return err
	}
	if !found {
		return pgx.ErrNoRows
	}

	return nil
}

// failedRows is the result of a query that was not sent. pgx lets callers check the error on the rows.
type failedRows struct{ err error }

func (failedRows) Close()                                       {}
func (f failedRows) Err() error                                 { return f.err }
func (failedRows) CommandTag() pgconn.CommandTag                { return pgconn.CommandTag{} }
func (failedRows) FieldDescriptions() []pgconn.FieldDescription { return nil }
func (failedRows) Next() bool                                   { return false }
func (f failedRows) Scan(...any) error                          { return f.err }
func (f failedRows) Values() ([]any, error)                     { return nil, f.err }
func (failedRows) RawValues() [][]byte                          { return nil }
func (failedRows) Conn() *pgx.Conn                              { return nil }
func (failedRows) TypeMap() *pgtype.Map                         { return nil }
