package introspect

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
)

// Goroutine returns the ID of the calling goroutine, from the first line of its stack trace. It costs
// several microseconds.
//
// An ambient database needs the ID to tell apart the goroutines that share a transaction, so that their savepoints
// wait for each other. Go has no API for it.
func Goroutine() (uint64, error) {
	// Stack truncates the trace to the buffer, which fits "goroutine " and the 20 digits of the largest ID.
	var trace [40]byte
	n := runtime.Stack(trace[:], false)
	return parseGoroutine(string(trace[:n]))
}

// parseGoroutine reads the ID from a line such as "goroutine 17 [running]:".
//
// It rejects 0, which callers use for an ID that they have not read.
func parseGoroutine(trace string) (uint64, error) {
	number, _, _ := strings.Cut(strings.TrimPrefix(trace, "goroutine "), " ")
	id, err := strconv.ParseUint(number, 10, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("cannot read a goroutine ID from the stack trace %q of %s", trace, runtime.Version())
	}
	return id, nil
}
