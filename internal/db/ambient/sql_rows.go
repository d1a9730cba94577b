package ambient

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"reflect"
	"sync"
)

// yieldingRows streams the result of the real driver. If another statement needs the connection, it reads the
// remaining rows into memory.
//
// On a pool, code can run a statement while it iterates over rows, because it gets a second connection. In a
// transaction, there is only one, so the session calls Yield first. The caller of Next notices no difference.
type yieldingRows struct {
	scope Scope // where the query ran; it is told of read errors

	// Only ScanColumn needs these fields. current is the row that it scans.
	origin  *sql.Rows // the same rows as the field source, but not cleared when they are closed
	current []driver.Value

	// mu guards the fields below, because Yield can be called by another goroutine than the one that reads the rows.
	mu          sync.Mutex
	source      *sql.Rows    // nil when it has been read or closed
	sets        []resultSet  // the caller is reading the first, and source is positioned at the last
	err         error        // the error that ended source; the caller gets it after the last buffered row
	scanTargets []any        // the arguments of source.Scan
	firstSet    [1]resultSet // backs sets, because most results have one
}

// resultSet holds the columns of one result set, and the rows that Yield has read but the caller has not.
type resultSet struct {
	names    []string
	types    []*sql.ColumnType // read on demand
	buffered [][]driver.Value
}

func newRows(source *sql.Rows, scope Scope) *yieldingRows {
	r := &yieldingRows{source: source, origin: source, scope: scope}
	r.sets = r.firstSet[:0]
	r.addSet()
	return r
}

// addSet appends the result set at which source has just arrived.
func (r *yieldingRows) addSet() {
	names, _ := r.source.Columns() // fails only after a cancellation, which Next reports
	r.sets = append(r.sets, resultSet{names: names})
}

// streaming reports whether the caller's next row comes directly from source, which is open and has not moved on to a
// later set.
func (r *yieldingRows) streaming() bool { return r.source != nil && len(r.sets) == 1 }

// readFromSource scans the next row of source into dest, and reports whether there was one. At the end of a set, it
// appends the next set to r.sets. After the last set or a failure, it closes source. The caller holds r.mu.
func (r *yieldingRows) readFromSource(dest []driver.Value) bool {
	if !r.source.Next() {
		if r.source.Err() == nil && r.source.NextResultSet() {
			r.addSet()
		} else {
			r.closeSource()
		}
		return false
	}

	if len(r.scanTargets) != len(dest) {
		r.scanTargets = make([]any, len(dest))
	}
	// Scan stores the driver's value unconverted in an *any. It copies a []byte, so the row stays valid after source
	// advances.
	for i := range dest {
		r.scanTargets[i] = (*any)(&dest[i])
	}

	r.err = r.source.Scan(r.scanTargets...)
	if r.err != nil {
		r.closeSource()
		return false
	}

	return true
}

// closeSource closes source after its last row or a failure, and stores the first error in r.err. It also reports that
// error to the session, which must learn of a conflict even if the caller never reads that far.
func (r *yieldingRows) closeSource() {
	readErr := r.source.Err()
	closeErr := r.source.Close()

	r.err = r.scope.RecordError(cmp.Or(r.err, readErr, closeErr))
	r.source = nil
}

// Yield implements [Reader]. It reads all remaining rows and result sets into memory. A read error is stored for the
// reader of the rows, so Yield itself never fails.
func (r *yieldingRows) Yield(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	for r.source != nil {
		last := len(r.sets) - 1

		// The column types are unavailable once source has moved on. After an error they stay nil, and columnType
		// returns an empty type.
		if r.sets[last].types == nil {
			r.sets[last].types, _ = r.source.ColumnTypes()
		}

		row := make([]driver.Value, len(r.sets[last].names))
		if r.readFromSource(row) {
			r.sets[last].buffered = append(r.sets[last].buffered, row)
		}
	}

	return nil
}

func (r *yieldingRows) Next(dest []driver.Value) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if set := &r.sets[0]; len(set.buffered) > 0 {
		copy(dest, set.buffered[0])
		set.buffered[0] = nil // lets the garbage collector free the row
		set.buffered = set.buffered[1:]
		return nil
	}

	if r.streaming() && r.readFromSource(dest) {
		return nil
	}

	return r.takeEndOfSetError()
}

// takeEndOfSetError returns the error for the end of the current set. A stored error belongs to the last set, so an
// earlier set ends with io.EOF. It clears the error that it returns.
func (r *yieldingRows) takeEndOfSetError() error {
	if err := r.err; err != nil && len(r.sets) == 1 {
		r.err = nil // Close must not repeat it
		return err
	}
	return io.EOF
}

// HasNextResultSet relies on database/sql calling it only at the end of a set. By then, readFromSource has appended the
// next set, if there is one.
func (r *yieldingRows) HasNextResultSet() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.sets) > 1
}

// NextResultSet discards the rest of the current set. source must be read to the end of that set, because only then
// does readFromSource find the next one.
func (r *yieldingRows) NextResultSet() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	skipped := make([]driver.Value, len(r.sets[0].names))
	for r.streaming() {
		r.readFromSource(skipped)
	}

	if len(r.sets) == 1 {
		return r.takeEndOfSetError()
	}

	r.sets = r.sets[1:]
	return nil
}

// Close closes source if it is still open. Otherwise it returns the stored error, unless the caller has already
// received it.
func (r *yieldingRows) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	source := r.source
	r.source = nil

	// The caller stopped before the last row. In a dry run (uow.DryRun), RowsClosedEarly logs a warning if the query
	// was canceled. The cancellation would fail a real unit of work, but source.Close does not report it.
	if source != nil {
		r.scope.Observer.RowsClosedEarly()
		return r.scope.RecordError(source.Close())
	}

	return r.err
}

func (r *yieldingRows) Columns() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sets[0].names
}

// columnType returns the type of a column, or an empty type if the query has been canceled.
func (r *yieldingRows) columnType(i int) *sql.ColumnType {
	r.mu.Lock()
	defer r.mu.Unlock()

	set := &r.sets[0]
	if set.types == nil && r.streaming() {
		set.types, _ = r.source.ColumnTypes()
	}
	if i >= len(set.types) {
		return new(sql.ColumnType)
	}

	return set.types[i]
}

func (r *yieldingRows) ColumnTypeDatabaseTypeName(i int) string {
	return r.columnType(i).DatabaseTypeName()
}
func (r *yieldingRows) ColumnTypeLength(i int) (int64, bool)  { return r.columnType(i).Length() }
func (r *yieldingRows) ColumnTypeNullable(i int) (bool, bool) { return r.columnType(i).Nullable() }
func (r *yieldingRows) ColumnTypeScanType(i int) reflect.Type { return r.columnType(i).ScanType() }

func (r *yieldingRows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	return r.columnType(i).DecimalSize()
}
