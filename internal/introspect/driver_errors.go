package introspect

import (
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strconv"
)

// The library must recognize database errors, such as deadlocks and missing tables, but imports no driver. This
// file therefore finds the database's code by the methods, fields or package of a driver's error type.

// Code is the database's code in an error. The fields of the other databases are zero.
type Code struct {
	SQLState string // PostgreSQL
	MySQL    uint64 // the error number of MySQL or MariaDB
	SQLite   int    // the primary result code, such as 5 for every variant of SQLITE_BUSY

	SQLiteError error // the driver's own error in the chain, from which SQLite was read
	Unreadable  error // set if the MySQL driver's error type has changed; the router reports that at startup
}

// CodeOf returns the code in failure or in an error that it wraps, whichever driver has reported it.
func CodeOf(failure error) (code Code) {
	if IsNil(failure) {
		return code
	}

	code.SQLState = sqlState(failure)
	code.MySQL, code.Unreadable = mysqlNumber(failure)
	code.SQLite, code.SQLiteError = sqliteCode(failure)
	return code
}

// sqlState returns PostgreSQL's SQLSTATE in failure or in an error that it wraps, or "". Here and below, IsNil excludes
// an error that holds a nil pointer, whose methods could panic.
func sqlState(failure error) string {
	var server interface{ SQLState() string } // lib/pq and pgx
	if errors.As(failure, &server) && !IsNil(server) {
		return server.SQLState()
	}

	var response interface{ Field(code byte) string } // bun
	if errors.As(failure, &response) && !IsNil(response) {
		// 'C' identifies the SQLSTATE among the fields of PostgreSQL's error response.
		return response.Field('C')
	}

	return ""
}

// sqliteCode returns SQLite's primary result code and the error that has it, or 0 and nil.
func sqliteCode(failure error) (code int, cause error) {
	const primary = 0xff // the bits of an extended result code that hold the primary code

	var engine interface { // modernc and glebarez
		error
		Code() int
	}

	if errors.As(failure, &engine) && !IsNil(engine) {
		return engine.Code() & primary, engine
	}

	// The errors of the drivers mattn/go-sqlite3 and ncruces/go-sqlite3 are recognized by their package. The callback
	// sets code and cause, and ends the search at the first error that has a code.
	AnyInChain(failure, func(err error) bool {
		switch t := TypeOf(err); {
		case driverDeclaring(t) == mattn && t.Name == "Error":
			// mattn keeps the extended code in a separate field, so Code needs no mask. An unreadable field yields 0.
			code = int(newFieldReader(err).int("Code"))

		case driverDeclaring(t) == ncruces:
			v := reflect.ValueOf(err)
			if !v.CanUint() { // ncruces returns either an unsigned code, or an *Error with a method Code
				v = callGetter(v.MethodByName("Code"))
			}
			if v.CanUint() {
				code = int(v.Uint() & primary)
			}
		}

		if code != 0 {
			cause = err
		}

		return code != 0
	})

	return code, cause
}

// AnyInChain reports whether fn returns true for err or for any error that it wraps. It replaces
// errors.As for types that the caller cannot import.
func AnyInChain(err error, fn func(error) bool) bool {
	if IsNil(err) {
		return false
	}
	if fn(err) {
		return true
	}

	if many, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(many.Unwrap(), func(one error) bool { return AnyInChain(one, fn) })
	}

	return AnyInChain(errors.Unwrap(err), fn)
}

// mysqlErrorText captures the number in the text of a MySQL driver's error, as in "Error 1213 (40001): ...".
var mysqlErrorText = regexp.MustCompile(`^Error ([0-9]{1,5})[ :]`)

// mysqlNumber returns the error number of MySQL in failure or in an error that it wraps, or 0. If the
// driver's error type has changed, it reports that in err, and takes the number from the error's text
// if possible.
func mysqlNumber(failure error) (number uint64, err error) {
	if IsNil(failure) {
		return 0, nil
	}
	defer recoverAsUnreadable(&err, failure)

	t := TypeOf(failure)
	var field reflect.Value
	if t.Name == "MySQLError" { // in any package, because forks of the driver have arbitrary import paths
		field, _ = newFieldReader(failure).lookup("Number") // a missing field yields the zero Value
	}

	if field.CanUint() && field.Uint() != 0 {
		return field.Uint(), nil
	}

	// The error comes from the driver's package, but has no readable number. Either the driver has changed, or this is
	// another of its error types.
	if !field.CanUint() && driverDeclaring(t) == mysql {
		if match := mysqlErrorText.FindStringSubmatch(failure.Error()); match != nil {
			number, _ = strconv.ParseUint(match[1], 10, 64) // cannot fail for at most five digits
		}

		// A number in the text, or the name MySQLError, shows that the driver has changed.
		if number != 0 || t.Name == "MySQLError" {
			return number, unreadableError(t, "it is not a MySQLError with an unsigned field Number")
		}
	}

	// This error has no number, so search the errors that it joins or wraps.
	if joined, ok := failure.(interface{ Unwrap() []error }); ok {
		for _, inner := range joined.Unwrap() {
			number, err = mysqlNumber(inner)
			if err != nil {
				return number, err
			}
			if number != 0 {
				return number, nil
			}
		}
	}

	return mysqlNumber(errors.Unwrap(failure))
}
