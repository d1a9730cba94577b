//go:build !go1.27

package mysqluow

import "database/sql/driver"

// withColumnScanner returns r, because driver.RowsColumnScanner requires Go 1.27.
func (r rows) withColumnScanner() driver.Rows { return r }
