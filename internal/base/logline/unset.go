package logline

import "github.com/ThreeDotsLabs/watermill"

// Unset replaces a nil logger. It discards every line, except that a [Risk] or [Advisory] goes to slog's
// default logger. An application that passes watermill.NopLogger gets no lines at all.
type Unset struct{ watermill.NopLogger }

// With returns u, and discards the fields. The embedded NopLogger's method would return a NopLogger, so a derived
// logger would no longer be recognized as Unset, and would lose its warnings.
func (u Unset) With(watermill.LogFields) watermill.LoggerAdapter { return u }

// OrDefault returns logger, or slog's default logger if logger is [Unset].
func OrDefault(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	if _, unset := withoutPolicy(logger).(Unset); unset {
		// The application has not asked for logs, so only a high level is certain to be noticed. warnFunc would
		// recognize the slog adapter and log at warning level. The struct hides the adapter's type from warnFunc, so
		// that a risk is logged at error level.
		return struct{ watermill.LoggerAdapter }{watermill.NewSlogLogger(nil)}
	}
	return logger
}

// Discards reports whether logger discards ordinary lines.
//
// Callers use it to skip the work of escaping or grouping a line that is never written.
func Discards(logger watermill.LoggerAdapter) bool {
	switch withoutPolicy(logger).(type) {
	case Unset, watermill.NopLogger:
		return true
	}
	return false
}
