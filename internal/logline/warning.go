package logline

import (
	"log/slog"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

const warningPrefix = "WARNING: "

// warnFunc returns the function that logs a warning with logger, or nil if logger has no
// warning level. Watermill's logger interface has none.
func warnFunc(logger watermill.LoggerAdapter) func(string, watermill.LogFields) {
	switch l := plain(logger).(type) {
	case interface {
		Warn(msg string, fields watermill.LogFields)
	}:
		return l.Warn
	case *watermill.SlogLoggerAdapter:
		// The adapter does not expose its slog.Logger. If a Watermill release changes its fields,
		// it counts as a logger without a warning level.
		if inner, ok := introspect.Wrapped[*slog.Logger](l); ok {
			return watermill.NewSlogLoggerWithLevelMapping(inner, map[slog.Level]slog.Level{slog.LevelInfo: slog.LevelWarn}).Info
		}
	}
	return nil
}
