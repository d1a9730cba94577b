package stdlib

import "database/sql/driver"

// Rows has no connection.
type Rows struct{ driver.Rows }

// OpaqueRows has a connection without methods.
type OpaqueRows struct {
	driver.Rows
	conn int
}
