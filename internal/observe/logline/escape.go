package logline

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill"
)

// Message IDs, keys and error texts come from other systems. Watermill's standard logger prints them
// verbatim, so a newline could forge a log line, and an escape sequence could control a terminal.

// needsEscaping reports whether logger may print control characters verbatim. Watermill's slog adapter does not,
// because the handlers of log/slog quote them. Neither does a logger that discards its lines.
func needsEscaping(logger watermill.LoggerAdapter) bool {
	_, quotes := withoutPolicy(logger).(*watermill.SlogLoggerAdapter)
	return !quotes && !Discards(logger)
}

// escapeFields returns fields with control characters escaped, if logger needs that. It does not modify fields, but
// returns that same map if no value changes.
func escapeFields(logger watermill.LoggerAdapter, fields watermill.LogFields) watermill.LogFields {
	if !needsEscaping(logger) {
		return fields
	}

	safe := fields
	for name, value := range fields {
		var text string
		switch v := value.(type) {
		case bool, int, int64, time.Duration, time.Time:
			// These values cannot contain control characters.
		case string:
			text = v
		default:
			text = fmt.Sprint(v)
		}

		if hasControls(text) {
			// The caller's map must not change. It is cloned only here, so that ordinary lines allocate nothing.
			safe = maps.Clone(safe)
			safe[name] = escape(text)
		}
	}

	return safe
}

// escapeError returns err. If logger needs escaping and the text of err has control characters, it returns a wrapper
// with the escaped text instead.
func escapeError(logger watermill.LoggerAdapter, err error) error {
	if !needsEscaping(logger) {
		return err
	}
	if text := fmt.Sprint(err); hasControls(text) { // err.Error() could panic if err is or holds nil
		return escapedError{text: escape(text), cause: err}
	}
	return err
}

// escapedError replaces the text of an error, and still lets a logger inspect the cause with errors.Is.
type escapedError struct {
	text  string
	cause error
}

func (e escapedError) Error() string { return e.text }
func (e escapedError) Unwrap() error { return e.cause }

// isControl reports whether r is a control character. That includes the characters of Unicode that
// change the direction of text, or separate lines or paragraphs.
func isControl(r rune) bool {
	if unicode.IsControl(r) {
		return true
	}
	return r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// hasControls reports whether text needs escaping: it has a control character or invalid UTF-8.
func hasControls(text string) bool {
	return strings.ContainsFunc(text, isControl) || !utf8.ValidString(text)
}

// escape writes control characters as in a Go literal, and replaces invalid UTF-8.
func escape(text string) string {
	var b strings.Builder
	for _, r := range text {
		if isControl(r) {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}

	return b.String()
}

// Watermill's router logs message IDs and handler errors through a policyLogger, so its methods escape
// them too.

func (l policyLogger) Error(msg string, err error, fields watermill.LogFields) {
	// Watermill's lines about a failed delivery are demoted or summarized instead of being written directly.
	if logFailedDelivery(l, msg, err, fields) {
		return
	}
	l.LoggerAdapter.Error(msg, escapeError(l.LoggerAdapter, err), escapeFields(l.LoggerAdapter, fields))
}

func (l policyLogger) Info(msg string, fields watermill.LogFields) {
	l.notifyIfAddingHandler(msg, fields)
	l.LoggerAdapter.Info(msg, escapeFields(l.LoggerAdapter, fields))
}

func (l policyLogger) Debug(msg string, fields watermill.LogFields) {
	l.LoggerAdapter.Debug(msg, escapeFields(l.LoggerAdapter, fields))
}

func (l policyLogger) Trace(msg string, fields watermill.LogFields) {
	l.LoggerAdapter.Trace(msg, escapeFields(l.LoggerAdapter, fields))
}
