//go:build !go1.27

package mysqluow

import "database/sql/driver"

func (r rows) withColumnScanner() driver.Rows { return r }
