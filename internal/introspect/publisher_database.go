package introspect

import (
	"reflect"
	"slices"
	"strings"
)

// databasePackages are substrings of the import paths of packages that access a database.
var databasePackages = []string{
	"database/sql", "/jackc/pgx", "/jmoiron/sqlx", "gorm.io/", "/watermill-sql",
	ModulePath + "/uow", ModulePath + "/inboxstore",
}

// UsesDatabase reports whether the publisher or one of its direct fields has a type from the [databasePackages]. It
// compares only import paths, so it cannot fail when a module renames a type or field.
//
// Such a publisher probably takes a database connection for each call, and the application may need those connections.
// The forwarder therefore uses fewer workers by default.
func UsesDatabase(publisher any) bool {
	v := indirect(reflect.ValueOf(publisher))
	if v.Kind() == reflect.Struct {
		for _, field := range v.Fields() {
			if isDatabaseType(field.Type()) {
				return true
			}

			// A field's interface type can hide a database type, so the type of its value is checked too.
			holdsValue := field.Kind() == reflect.Interface && !field.IsNil()
			if holdsValue && isDatabaseType(field.Elem().Type()) {
				return true
			}
		}
	}

	return isDatabaseType(reflect.TypeOf(publisher))
}

// isDatabaseType reports whether t, or the type to which t points, is declared in one of the [databasePackages].
func isDatabaseType(t reflect.Type) bool {
	return slices.ContainsFunc(databasePackages, func(path string) bool {
		return strings.Contains(typeOf(t).Package, path)
	})
}
