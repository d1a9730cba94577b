package introspect

import (
	"runtime"
	"strings"
)

// skipToCaller makes runtime.Callers omit its own frame and that of the function that calls it.
const skipToCaller = 2

// OnSQLConn reports whether the current call of a driver comes from a method of *sql.Conn, rather than from a
// *sql.DB or *sql.Tx. database/sql does not tell the driver, so OnSQLConn searches the nearest frames of the call
// stack. The dry run of an ambient database uses it to warn of a unit of work that uses a *sql.Conn.
func OnSQLConn() bool {
	// The search relies on a method of *sql.Conn being within 16 frames of the driver's call.
	var callers [16]uintptr
	n := runtime.Callers(skipToCaller, callers[:])

	frames := runtime.CallersFrames(callers[:n])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, "database/sql.(*Conn).") {
			return true
		}
	}

	return false
}
