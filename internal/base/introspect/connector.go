package introspect

import (
	"database/sql/driver"
	"reflect"
)

// Connector returns the connector of a *sql.DB, for which database/sql has no accessor. The field never
// changes after the pool is opened. A zero DB is enough to check the field's type.
func Connector(db any) (driver.Connector, error) {
	r := readFields(db)

	field := r.field("connector")
	if !field.IsValid() || field.Type() != reflect.TypeFor[driver.Connector]() {
		r.fail("its field connector is not a driver.Connector")
	}

	connector := fieldAs[driver.Connector](r, "connector")
	return connector, r.err
}
