package routertest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
)

// logger writes errors and info lines to the test's log.
type logger struct {
	out               *testLog
	fields            watermill.LogFields
	temporaryDatabase bool // the database is the harness's own, so its durability does not matter
}

// testLog is the test's log, which all loggers that derive from one another share.
type testLog struct {
	mu sync.Mutex
	t  testing.TB // nil after cleanup, because logging after the end of a test panics
}

// newLogger returns a logger that writes to t until the test's cleanup, and then drops all lines. temporaryDatabase is
// true if the harness has created the database.
func newLogger(t testing.TB, temporaryDatabase bool) watermill.LoggerAdapter {
	out := &testLog{t: t}
	t.Cleanup(func() {
		out.mu.Lock()
		defer out.mu.Unlock()
		out.t = nil
	})
	return logger{out: out, temporaryDatabase: temporaryDatabase}
}

func (l logger) Error(msg string, err error, fields watermill.LogFields) {
	l.write(fmt.Sprintf("ERROR %s: %v", msg, err), fields)
}

// Info omits two lines that would appear in every test, and that the test's author cannot act on.
func (l logger) Info(msg string, fields watermill.LogFields) {
	switch {
	case msg == "Running router handlers": // Watermill logs this at every call of a Harness method
	case l.temporaryDatabase && fields["check"] == "durability": // the harness itself has turned off synchronous writes
	default:
		l.write(msg, fields)
	}
}

func (logger) Debug(string, watermill.LogFields) {}
func (logger) Trace(string, watermill.LogFields) {}

func (l logger) With(fields watermill.LogFields) watermill.LoggerAdapter {
	l.fields = l.fields.Add(fields)
	return l
}

// write logs one line with the logger's fields and the given ones. It sorts them by name, so that the output is
// repeatable.
func (l logger) write(msg string, fields watermill.LogFields) {
	var line strings.Builder
	line.WriteString(msg)

	fields = l.fields.Add(fields)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		fmt.Fprintf(&line, " %s=%q", name, fmt.Sprint(fields[name]))
	}

	l.out.mu.Lock()
	defer l.out.mu.Unlock()

	if l.out.t != nil {
		l.out.t.Log(line.String())
	}
}
