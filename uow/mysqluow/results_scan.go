package mysqluow

import "database/sql/driver"

// withColumnScanner returns r with the methods of [driver.RowsColumnScanner] if the wrapped rows implement that
// interface, and otherwise r itself.
//
// The methods are on a separate type, because database/sql stops using Next as soon as the rows have them.
func (r rows) withColumnScanner() driver.Rows {
	if scanner, ok := r.Rows.(driver.RowsColumnScanner); ok {
		return scanningRows{rows: r, scanner: scanner}
	}
	return r
}

// scanningRows extends [rows] for a driver that scans its columns itself.
type scanningRows struct {
	rows
	scanner driver.RowsColumnScanner
}

// NextRow advances to the next row, and lets the connection record an error that has rolled back the transaction. A
// locking read can deadlock after it has returned some rows.
func (r scanningRows) NextRow() error { return r.recordReadError(r.scanner.NextRow()) }

// ScanColumn converts a column of the row that NextRow has read.
func (r scanningRows) ScanColumn(scanCtx driver.ScanContext, i int, dest any) error {
	return r.scanner.ScanColumn(scanCtx, i, dest)
}
