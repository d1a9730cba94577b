//go:build !go1.27

package mysqluow

import "database/sql/driver"

// withColumnScanner returns r unchanged. Its variant in results_go127.go adds the methods of driver.RowsColumnScanner,
// an interface that database/sql has only since Go 1.27.
func (r rows) withColumnScanner() driver.Rows { return r }
