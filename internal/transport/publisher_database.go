package transport

import (
	"reflect"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// databasePackages are substrings of the import paths of packages that access a database.
var databasePackages = []string{
	"database/sql", "/jackc/pgx", "/jmoiron/sqlx", "gorm.io/", "/watermill-sql",
	"/watermill-inbox/uow", "/watermill-inbox/inboxstore",
}

// UsesDatabase reports whether the publisher, a publisher that it wraps, or a field of either has a
// type from one of the [databasePackages].
func UsesDatabase(publisher message.Publisher) bool {
	matches := func(t reflect.Type) bool {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		return slices.ContainsFunc(databasePackages, func(path string) bool { return strings.Contains(t.PkgPath(), path) })
	}
	for _, layer := range unwrap.Layers(publisher) {
		v := reflect.Indirect(reflect.ValueOf(layer))
		if matches(v.Type()) {
			return true
		}
		for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
			field := v.Field(i)
			if matches(field.Type()) || field.Kind() == reflect.Interface && !field.IsNil() && matches(field.Elem().Type()) {
				return true
			}
		}
	}
	return false
}
