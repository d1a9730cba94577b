//go:build go1.27

package mysqluow

import "database/sql/driver"

// withColumnScanner adds [driver.RowsColumnScanner] if the wrapped rows implement it.
//
// It takes a separate type, because database/sql stops using Next as soon as the rows have these methods.
func (r rows) withColumnScanner() driver.Rows {
	if scanner, ok := r.Rows.(driver.RowsColumnScanner); ok {
		return scanningRows{rows: r, scanner: scanner}
	}
	return r
}

// scanningRows is rows for a driver that scans its columns itself.
type scanningRows struct {
	rows
	scanner driver.RowsColumnScanner
}

func (r scanningRows) NextRow() error { return r.noteReadError(r.scanner.NextRow()) }

func (r scanningRows) ScanColumn(scanCtx driver.ScanContext, i int, dest any) error {
	return r.scanner.ScanColumn(scanCtx, i, dest)
}
