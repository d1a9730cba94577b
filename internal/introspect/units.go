package introspect

import (
	"context"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
)

// This file finds the callback of a unit of work on the call stack. The stack is the only evidence of
// that callback if its context was not passed on.

// runningUnits counts the calls of [CallInUnit] and [CallInHandler] in the process. Without any, no stack needs to be
// read.
var runningUnits atomic.Int64

// CallInUnit calls fn, the callback of a unit of work, in a stack frame that [InUnitOfWork] recognizes.
//
// The frame lets the library notice a call that is made inside the callback but without its context.
func CallInUnit(ctx context.Context, fn func(context.Context) error) error {
	runningUnits.Add(1)
	defer runningUnits.Add(-1)

	return callInUnitFrame(ctx, fn)
}

// CallInLease calls fn, a leased handler, in a stack frame that [OpenCallbacks] and [InCallback] recognize. Such a
// handler has no transaction, so [InUnitOfWork] ignores the frame.
//
//go:noinline
func CallInLease(ctx context.Context, fn func(context.Context) error) error { return fn(ctx) }

// CallInSavepoint calls fn, the callback of a nested Do, in a stack frame that [InCallback] recognizes. The goroutine
// that makes the call need not be the one that has begun the transaction.
//
//go:noinline
func CallInSavepoint(ctx context.Context, fn func(context.Context) error) error { return fn(ctx) }

// CallAfterEnd calls fn, which runs the hooks of an ended transaction, in a stack frame at which [InCallback] stops.
//
//go:noinline
func CallAfterEnd(fn func()) { fn() }

// callInUnitFrame and callInHandlerFrame exist only to put a recognizable frame on the stack, so they must not be
// inlined.
//
//go:noinline
func callInUnitFrame(ctx context.Context, fn func(context.Context) error) error { return fn(ctx) }

//go:noinline
func callInHandlerFrame(ctx context.Context, fn func(context.Context) error) error { return fn(ctx) }

// The return addresses within those functions. Comparing addresses avoids a symbol lookup for each frame.
var (
	unitFrame      = returnAddressIn(callInUnitFrame)
	handlerFrame   = returnAddressIn(callInHandlerFrame)
	leaseFrame     = returnAddressIn(CallInLease)
	savepointFrame = returnAddressIn(CallInSavepoint)
	afterEndFrame  = returnAddressInPlain(CallAfterEnd)
)

// returnAddressIn returns the address that a stack trace shows for call while its callback runs. It finds that address
// by invoking call once.
func returnAddressIn(call func(context.Context, func(context.Context) error) error) uintptr {
	var frame [1]uintptr
	_ = call(context.Background(), func(context.Context) error {
		runtime.Callers(skipToCaller, frame[:])
		return nil
	})
	return frame[0]
}

// returnAddressInPlain is like [returnAddressIn] for a callback without arguments.
func returnAddressInPlain(call func(func())) uintptr {
	var frame [1]uintptr
	call(func() { runtime.Callers(skipToCaller, frame[:]) })
	return frame[0]
}

// returnAddresses yields the address of each frame of this goroutine, innermost first.
func returnAddresses(yield func(uintptr) bool) {
	// The stack is read in pieces, until one does not fill the buffer.
	var buffer [128]uintptr
	for skip := skipToCaller; ; skip += len(buffer) {
		n := runtime.Callers(skip, buffer[:])
		for _, frame := range buffer[:n] {
			if !yield(frame) {
				return
			}
		}

		if n < len(buffer) {
			return
		}
	}
}

// InUnitOfWork reports whether this goroutine is running the callback of a unit of work, which may be a handler.
//
// A statement or a publish whose context has no transaction would commit separately from that unit of work. Callers use
// the result to detect that mistake. A unit of work on another goroutine is not found.
func InUnitOfWork() bool {
	if runningUnits.Load() == 0 {
		return false
	}

	for frame := range returnAddresses {
		if frame == unitFrame || frame == handlerFrame {
			return true
		}
	}

	return false
}

// InCallback reports whether this goroutine is running a leased handler, or the callback of a unit of work or of a
// savepoint. The innermost frame decides, so the result is false in the hook of an ended transaction, even if an outer
// callback is still running.
func InCallback() bool {
	for frame := range returnAddresses {
		switch frame {
		case afterEndFrame:
			return false
		case unitFrame, handlerFrame, leaseFrame, savepointFrame:
			return true
		}
	}

	return false
}

// OpenCallbacks returns how many calls of [CallInUnit], [CallInHandler] and [CallInLease] this goroutine is running.
func OpenCallbacks() (count int) {
	for frame := range returnAddresses {
		if frame == unitFrame || frame == handlerFrame || frame == leaseFrame {
			count++
		}
	}
	return count
}

// libraryPrefixes lists the prefixes of the functions that [CallSite] omits. They belong to Go, drivers, ORMs and
// Watermill, so their lines would not show users where to fix their code.
var libraryPrefixes = []string{
	"runtime.", "reflect.", "sync.", "database/sql.",
	"entgo.io/", "gorm.io/", "github.com/jackc/", "github.com/jmoiron/sqlx", "github.com/uptrace/",
	"github.com/XSAM/otelsql", "github.com/ThreeDotsLabs/watermill",
}

// UnknownSite is the result of [CallSite] if none of the calls belongs to the application.
const UnknownSite = "an unknown location"

// CallSite returns the file and line of the application's calls, innermost first, up to the enclosing unit of work.
// Errors and warnings about a lost context include the result. It lists several calls, because any of them may be
// the one that replaced the context.
func CallSite() string {
	const maxSites = 16

	callers := make([]uintptr, 256)
	n := runtime.Callers(skipToCaller, callers)
	callers = callers[:n]

	end := slices.IndexFunc(callers, func(pc uintptr) bool { return pc == unitFrame || pc == handlerFrame })
	if end >= 0 {
		callers = callers[:end]
	}

	var sites []string
	frames := runtime.CallersFrames(callers)
	for more := true; more && len(sites) < maxSites; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if isApplication(frame) {
			dir, file := path.Split(frame.File)
			sites = append(sites, fmt.Sprintf("%s:%d", path.Join(path.Base(dir), file), frame.Line))
		}
	}

	if len(sites) == 0 {
		return UnknownSite
	}

	return strings.Join(sites, ", called from ")
}

// isApplication reports whether frame belongs to the application. This module's tests and examples
// count as applications.
func isApplication(frame runtime.Frame) bool {
	if name, own := strings.CutPrefix(frame.Function, ModulePath+"/"); own {
		return strings.HasSuffix(frame.File, "_test.go") ||
			strings.HasPrefix(name, "examples/") ||
			strings.HasPrefix(name, "tests/")
	}

	return !slices.ContainsFunc(libraryPrefixes, func(prefix string) bool {
		return strings.HasPrefix(frame.Function, prefix)
	})
}
