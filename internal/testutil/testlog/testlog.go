// Package testlog records log lines that a test can read while other goroutines are logging. Watermill's capture
// logger is unsuitable, because it returns its map without synchronization.
package testlog

import (
	"fmt"
	"strings"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
)

// Logger records log lines. It is safe for concurrent use.
type Logger struct {
	fields watermill.LogFields
	sink   *sink
}

type sink struct {
	mu    sync.Mutex
	lines []string
}

// New returns an empty logger.
func New() *Logger { return &Logger{sink: &sink{}} }

// Has reports whether a line at level ("error", "info", "debug" or "trace") contains all of parts in its
// message, error or fields.
func (l *Logger) Has(level string, parts ...string) bool { return l.Count(level, parts...) > 0 }

// Count returns the number of lines at level that contain all of parts.
func (l *Logger) Count(level string, parts ...string) (n int) {
	l.sink.mu.Lock()
	defer l.sink.mu.Unlock()

next:
	for _, line := range l.sink.lines {
		if !strings.HasPrefix(line, level+" ") {
			continue
		}

		for _, part := range parts {
			if !strings.Contains(line, part) {
				continue next
			}
		}

		n++
	}

	return n
}

// String returns all lines.
func (l *Logger) String() string {
	l.sink.mu.Lock()
	defer l.sink.mu.Unlock()
	return strings.Join(l.sink.lines, "\n")
}

func (l *Logger) write(level, msg string, err error, fields watermill.LogFields) {
	var line strings.Builder
	fmt.Fprintf(&line, "%s %s", level, msg)
	if err != nil {
		fmt.Fprintf(&line, " err=%q", fmt.Sprint(err)) // watermill-amqp can pass a nil pointer, whose Error method panics
	}

	for k, v := range l.fields.Add(fields) {
		fmt.Fprintf(&line, " %s=%v", k, v)
	}

	l.sink.mu.Lock()
	defer l.sink.mu.Unlock()

	l.sink.lines = append(l.sink.lines, line.String())
}

// Error records a line at error level.
func (l *Logger) Error(msg string, err error, fields watermill.LogFields) {
	l.write("error", msg, err, fields)
}

// Info records a line at info level.
func (l *Logger) Info(msg string, fields watermill.LogFields) { l.write("info", msg, nil, fields) }

// Debug records a line at debug level.
func (l *Logger) Debug(msg string, fields watermill.LogFields) { l.write("debug", msg, nil, fields) }

// Trace records a line at trace level.
func (l *Logger) Trace(msg string, fields watermill.LogFields) { l.write("trace", msg, nil, fields) }

// With returns a logger that adds fields and shares its recorded lines with l.
func (l *Logger) With(fields watermill.LogFields) watermill.LoggerAdapter {
	return &Logger{fields: l.fields.Add(fields), sink: l.sink}
}
