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
	rehearser         *rehearser // decides whether a line fails the test
	fields            watermill.LogFields
	temporaryDatabase bool // the database is the harness's own, so its durability does not matter
}

// testLog is the test's log, which all loggers that derive from one another share.
type testLog struct {
	mu       sync.Mutex
	t        testing.TB // nil after cleanup, because logging after the end of a test panics
	findings []string   // the lines that have failed the test
}

// newTestLog returns a log that writes to t until the test's cleanup, and then drops all lines.
// The cleanup repeats the findings, which are hard to spot among the router's lines.
func newTestLog(t testing.TB) *testLog {
	out := &testLog{t: t}
	t.Cleanup(func() {
		out.mu.Lock()
		defer out.mu.Unlock()

		if len(out.findings) > 0 {
			t.Log("routertest: all findings of Rehearse:\n\n" + strings.Join(out.findings, "\n\n"))
		}
		out.t = nil
	})
	return out
}

func (l *testLog) print(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.t != nil {
		l.t.Log(line)
	}
}

// fail logs line, and marks the test as failed.
func (l *testLog) fail(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.t != nil {
		l.t.Error(line)
		l.findings = append(l.findings, line)
	}
}

func (l *testLog) hasFindings() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.findings) > 0
}

func (l logger) Error(msg string, err error, fields watermill.LogFields) {
	l.write(fmt.Sprintf("ERROR %s: %v", msg, err), fields)

	// This logger has no warning level, so a warning arrives here unless the application has accepted it.
	if finding := l.rehearser.findingInLog(msg, l.fields.Add(fields)); finding != "" {
		l.out.fail(finding)
	}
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

	l.out.print(line.String())
}
