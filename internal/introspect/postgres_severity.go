package introspect

import (
	"cmp"
	"strings"
)

// EndsSession reports whether failure wraps an error with which PostgreSQL or a pooler has ended an established
// session. Such an error has the severity FATAL or PANIC.
//
// A rejected login has that severity too, but is excluded, because it usually means a mistake in the configuration.
// The errors of lib/pq need no check, because that driver reports an ended session as driver.ErrBadConn.
func EndsSession(failure error) bool {
	return AnyInChain(failure, isFatal) && !isRejectedLogin(failure)
}

// isFatal reports whether err itself is an error of pgx or bun's driver with the severity FATAL or PANIC.
func isFatal(err error) bool {
	// The server translates the severity, and sends the English word in a second field, which poolers may omit.
	var severity string
	if response, ok := err.(interface{ Field(code byte) string }); ok { // bun
		severity = cmp.Or(response.Field('V'), response.Field('S'))
	} else if TypeOf(err).Is("pgconn", "PgError") {
		fields := newFieldReader(err) // old versions of pgx lack the first field, which then reads as ""
		severity = cmp.Or(fields.string("SeverityUnlocalized"), fields.string("Severity"))
	}

	return severity == "FATAL" || severity == "PANIC"
}

// isRejectedLogin reports whether failure occurred while the driver was connecting.
func isRejectedLogin(failure error) bool {
	// bun's driver does not mark such errors, so only the code identifies an invalid user, password or database.
	code := sqlState(failure)
	if strings.HasPrefix(code, "28") || code == "3D000" {
		return true
	}

	return AnyInChain(failure, func(err error) bool {
		t := TypeOf(err)
		return t.Is("pgconn", "ConnectError") || t.Is("pgconn", "connectError") // old versions do not export the type
	})
}
