package introspect

import (
	"runtime"
	"strings"
)

// InCircuitBreaker reports whether the caller runs inside a breaker of package gobreaker, which Watermill's
// CircuitBreaker middleware uses. It searches the innermost 256 frames of the call stack.
//
// Package routertest must not end such a goroutine, because the breaker would never learn the result of its call.
func InCircuitBreaker() bool {
	callers := make([]uintptr, 256)
	n := runtime.Callers(skipToCaller, callers)

	frames := runtime.CallersFrames(callers[:n])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, "github.com/sony/gobreaker") {
			return true
		}
	}

	return false
}
