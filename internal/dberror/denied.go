package dberror

import "github.com/watermill-inbox/watermill-inbox/internal/introspect"

// IsPermissionDenied reports whether the server refused a statement for lack of a privilege.
func IsPermissionDenied(err error) bool {
	const (
		insufficientPrivilege = "42501" // PostgreSQL
		tableDenied           = 1142    // MySQL
		columnDenied          = 1143    // MySQL
	)

	if number := MySQLNumber(err); number != 0 {
		return number == tableDenied || number == columnDenied
	}
	return introspect.CodeOf(err).SQLState == insufficientPrivilege
}
