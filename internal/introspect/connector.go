package introspect

import (
	"database/sql/driver"
	"reflect"
)

// Connector returns the connector of a *sql.DB, for which database/sql has no accessor. The library uses it to open
// connections outside the pool, so that a health check, for example, works while the pool is exhausted. The field
// never changes after the pool is opened, so it is read without a lock.
func Connector(db any) (driver.Connector, error) {
	r := newFieldReader(db)

	// fieldAs does not check the type of a nil field. The type is checked here, so that the router can test this
	// function at startup with a zero sql.DB.
	field := r.field("connector")
	if !field.IsValid() || field.Type() != reflect.TypeFor[driver.Connector]() {
		r.fail("its field connector is not a driver.Connector")
	}

	connector := fieldAs[driver.Connector](r, "connector")
	return connector, r.err
}
