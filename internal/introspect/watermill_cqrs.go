package introspect

import (
	"runtime"
	"strings"
)

const (
	watermillRouterMethods = "github.com/ThreeDotsLabs/watermill/message.(*Router)."
	watermillCQRSFunctions = "github.com/ThreeDotsLabs/watermill/components/cqrs."
)

// CQRSIsAddingHandler reports whether Watermill's package cqrs has called the method of *message.Router that is
// running in this goroutine. Call it while that router adds a handler. ok is false if no such method is running.
//
// Watermill wraps a handler's function in a closure, so only the call stack shows that a cqrs processor has made it.
// Only the router's direct caller counts, because a processor also calls the application, which can add handlers too.
func CQRSIsAddingHandler() (isCQRS, ok bool) {
	// Only the router's logger lies between this function and Watermill's router.
	var callers [16]uintptr
	n := runtime.Callers(skipToCaller, callers[:])

	reachedRouter := false
	frames := runtime.CallersFrames(callers[:n])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()

		if strings.HasPrefix(frame.Function, watermillRouterMethods) {
			reachedRouter = true
		} else if reachedRouter {
			return strings.HasPrefix(frame.Function, watermillCQRSFunctions), true
		}
	}

	return false, false
}
