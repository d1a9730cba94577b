package introspect

import (
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// This file finds the code that a run of a handler has passed on its way to the current call. A wrapper around the
// handler's function is an opaque closure, so only the call stack shows it.
//
// The code is identified by its source files.

// SourceFile returns the file that declares the function fn, or "" if fn is nil. For a method, pass a method expression,
// because a method value has no position.
func SourceFile(fn any) string {
	f := functionOf(fn)
	if f == nil {
		return ""
	}

	file, _ := f.FileLine(f.Entry())
	return file
}

func functionOf(fn any) *runtime.Func { return runtime.FuncForPC(reflect.ValueOf(fn).Pointer()) }

// CallInRun calls fn, a run of a handler, in the stack frame at which [FilesInRun] and [FilesInParentRun] stop.
//
//go:noinline
func CallInRun(fn func()) { fn() }

var runFrame = returnAddressInPlain(CallInRun)

// FilesInRun returns the source files of this goroutine's calls, innermost first, up to [CallInRun]. If the goroutine
// is not in such a call, FilesInRun returns the files of all its calls, and false.
func FilesInRun() (files []string, inRun bool) {
	callers := slices.Collect(returnAddresses)
	end := slices.Index(callers, runFrame)
	if end >= 0 {
		callers = callers[:end]
	}

	frames := runtime.CallersFrames(callers)
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		files = append(files, frame.File)
	}

	return files, end >= 0
}

// FilesInParentRun is like [FilesInRun], for a goroutine that a run has started, directly or through other goroutines.
// It returns the files of the calls of those ancestors. The result is nil if no ancestor is in [CallInRun], or if one in
// between has ended.
//
// It stops all goroutines of the process while it reads their stacks, so it must be called rarely.
func FilesInParentRun() (files []string) {
	self, err := Goroutine()
	if err != nil {
		return nil
	}

	traces := allTraces()
	runCall := "\n" + functionOf(CallInRun).Name() + "("

	for id := traces[self].parent; id != 0; id = traces[id].parent {
		calls, _, inRun := strings.Cut(traces[id].calls, runCall)
		files = append(files, filesOfTrace(calls)...)
		if inRun {
			return files
		}
	}

	return nil
}

// A trace is a goroutine's part of the text that runtime.Stack prints:
//
//	goroutine 17 [select]:
//	main.wait(0xc000012345)
//		/src/main.go:12 +0x1d
//	created by main.start in goroutine 7
//		/src/main.go:20 +0x45
type trace struct {
	calls  string // the lines before "created by"
	parent uint64 // 0 if the trace names none
}

// allTraces returns the traces of all goroutines by ID.
func allTraces() map[uint64]trace {
	traces := map[uint64]trace{}
	for text := range strings.SplitSeq(printAllStacks(), "\n\n") {
		id, err := parseGoroutine(text)
		if err != nil {
			continue
		}

		calls, creation, _ := strings.Cut(text, "\ncreated by ")
		creator, _, _ := strings.Cut(creation, "\n")
		_, number, _ := strings.Cut(creator, " in goroutine ")
		parent, _ := strconv.ParseUint(number, 10, 64) // the main goroutine has no parent

		traces[id] = trace{calls: calls, parent: parent}
	}

	return traces
}

// printAllStacks returns the stacks of all goroutines, truncated to 64 MiB like a profile of runtime/pprof.
func printAllStacks() string {
	const maxSize = 64 << 20

	for size := 1 << 20; ; size *= 4 {
		buffer := make([]byte, size)
		n := runtime.Stack(buffer, true)
		if n < size || size >= maxSize {
			return string(buffer[:n])
		}
	}
}

// filesOfTrace returns the files in the calls of a [trace].
func filesOfTrace(calls string) (files []string) {
	for line := range strings.Lines(calls) {
		position, isPosition := strings.CutPrefix(line, "\t")
		if colon := strings.LastIndexByte(position, ':'); isPosition && colon >= 0 {
			files = append(files, position[:colon])
		}
	}
	return files
}
