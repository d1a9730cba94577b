//go:build go1.27

package ambient

import (
	"database/sql/driver"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/drivertest"
)

func init() {
	forwarded = append(forwarded, drivertest.Name[driver.RowsColumnScanner](&yieldingRows{}))
}
