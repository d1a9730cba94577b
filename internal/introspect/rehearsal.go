package introspect

import "runtime"

// CallInRehearsal calls fn in a stack frame that [InRehearsal] recognizes.
//
//go:noinline
func CallInRehearsal(fn func()) { fn() }

var rehearsalFrame = returnAddressInPlain(CallInRehearsal)

// InRehearsal reports whether this goroutine is running a call of [CallInRehearsal]. Package routertest may end only
// such a goroutine, because it has started that goroutine itself.
func InRehearsal() bool {
	for frame := range returnAddresses {
		if frame == rehearsalFrame {
			return true
		}
	}

	return false
}

// ApplicationCalledDo reports whether the innermost call of UnitOfWork.Do on this goroutine comes from the application,
// rather than from a store. Package routertest interrupts only the application's transactions.
func ApplicationCalledDo() bool {
	callers := make([]uintptr, 32) // the caller is only a few frames inside Do
	n := runtime.Callers(0, callers)

	frames := runtime.CallersFrames(callers[:n])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if frame.Function == ModulePath+"/uow.(*UnitOfWork).Do" {
			caller, _ := frames.Next()
			return isApplication(caller)
		}
	}

	return false
}
