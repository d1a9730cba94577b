package introspect

import (
	"runtime"
	"strings"
)

var modulePath = strings.TrimSuffix(TypeOf(Type{}).Package, "internal/base/introspect")

// Callers yields this module's functions among the innermost 256 frames of the call stack, innermost
// first. The names are relative to the module, as in "uow.(*UnitOfWork).Do".
func Callers(yield func(function string) bool) {
	callers := make([]uintptr, 256)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if name, ok := strings.CutPrefix(frame.Function, modulePath); ok && !yield(name) {
			return
		}
	}
}

// OnSQLConn reports whether a method of *sql.Conn has made the current call of a driver. database/sql does
// not tell the driver.
func OnSQLConn() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, "database/sql.(*Conn).") {
			return true
		}
	}

	return false
}
