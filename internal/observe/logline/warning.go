package logline

import (
	"log/slog"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// warningPrefix starts the message of every warning. [Info.Log] chooses the level by it.
const warningPrefix = "WARNING: "

// warnFunc returns the function that logs a warning with logger, or nil if logger has no
// warning level. Watermill's logger interface has none.
//
// # Levels
//
// Warnings start with "WARNING:". With watermill.NewSlogLogger, they are logged at slog's WARN
// level. Another adapter, or a wrapper around that one, receives them in its method Warn(msg string,
// fields watermill.LogFields). If it has no such method, the warnings that are marked as a risk, a
// caution or an advisory are logged at error level, and the others at info level.
//
// If the logger is nil, errors and the warnings about the setup go to slog's default logger at error level.
// watermill.NopLogger discards them too.
//
// A message that is processed, skipped or published without a problem is not logged above debug
// level.
func warnFunc(logger watermill.LoggerAdapter) func(string, watermill.LogFields) {
	type warner interface {
		Warn(string, watermill.LogFields)
	}

	if l, ok := withoutPolicy(logger).(warner); ok {
		return l.Warn
	}

	// Watermill's slog adapter has no method for warnings. Read the *slog.Logger inside it, and build a second adapter
	// whose Info method logs at warning level. CheckWarningLevel reports the error that is ignored here.
	if inner, _ := introspect.SlogLogger(withoutPolicy(logger)); inner != nil {
		infoAsWarning := map[slog.Level]slog.Level{slog.LevelInfo: slog.LevelWarn}
		return watermill.NewSlogLoggerWithLevelMapping(inner, infoAsWarning).Info
	}

	return nil
}

// CheckWarningLevel logs [Unreadable] if logger is Watermill's slog adapter, but a change in Watermill hides the
// *slog.Logger inside it. warnFunc ignores that error, because it runs for every warning, so the router calls
// CheckWarningLevel at startup to report it once.
func CheckWarningLevel(logger watermill.LoggerAdapter) {
	if warnFunc(logger) == nil {
		_, err := introspect.SlogLogger(withoutPolicy(logger))
		IfUnreadable(logger, err,
			"Warnings about an unsafe setup are logged at error level, and other warnings at info level.")
	}
}
