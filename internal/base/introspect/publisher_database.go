package introspect

import (
	"reflect"
	"slices"
	"strings"
)

// databasePackages are substrings of the import paths of packages that access a database.
var databasePackages = []string{
	"database/sql", "/jackc/pgx", "/jmoiron/sqlx", "gorm.io/", "/watermill-sql",
	"/watermill-inbox/uow", "/watermill-inbox/inboxstore",
}

// UsesDatabase reports whether the publisher or any of its fields has a type from the [databasePackages].
// It depends on no names of types or fields, so it cannot fail.
func UsesDatabase(publisher any) bool {
	matches := func(t reflect.Type) bool {
		return slices.ContainsFunc(databasePackages, func(path string) bool { return strings.Contains(typeOf(t).Package, path) })
	}
	v := indirect(reflect.ValueOf(publisher))
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		field := v.Field(i)
		if matches(field.Type()) || (field.Kind() == reflect.Interface && !field.IsNil() && matches(field.Elem().Type())) {
			return true
		}
	}

	return matches(reflect.TypeOf(publisher))
}
