package introspect

import (
	"runtime"
	"strings"
)

var modulePath = strings.TrimSuffix(TypeOf(Type{}).Package, "internal/introspect")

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
