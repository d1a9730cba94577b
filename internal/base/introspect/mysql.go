package introspect

import (
	"errors"
	"reflect"
	"regexp"
	"strconv"
)

var mysqlErrorText = regexp.MustCompile(`^Error ([0-9]{1,5})[ :]`)

// MySQLNumber returns the server's error number in failure or in an error that it wraps, or 0 if there
// is none. If the driver's error type is unreadable, the number comes from the error's text, if possible.
func MySQLNumber(failure error) (number uint64, err error) {
	if IsNil(failure) {
		return 0, nil
	}
	defer recoverAs(&err, failure)
	t := TypeOf(failure)
	var field reflect.Value
	if t.Name == "MySQLError" { // in any package, because forks of the driver have arbitrary import paths
		field, _ = read(failure).lookup("Number")
	}
	switch {
	case field.CanUint() && field.Uint() != 0:
		return field.Uint(), nil
	case !field.CanUint() && t.In("go-sql-driver/mysql"):
		if match := mysqlErrorText.FindStringSubmatch(failure.Error()); match != nil {
			number, _ = strconv.ParseUint(match[1], 10, 64)
		}
		if number != 0 || t.Name == "MySQLError" {
			return number, unreadable(t, "it is not a MySQLError with an unsigned field Number")
		}
	}
	if joined, ok := failure.(interface{ Unwrap() []error }); ok {
		for _, inner := range joined.Unwrap() {
			if number, err = MySQLNumber(inner); number != 0 || err != nil {
				return number, err
			}
		}
	}
	return MySQLNumber(errors.Unwrap(failure))
}
