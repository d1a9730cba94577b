package modapi

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
)

// A module declares each of its log lines as one of these types, in logs.go. They are not aliases, so the other methods
// of package [logline] do not become part of this API, which must stay compatible.
type (
	// LogError is a line that is logged at error level.
	LogError logline.Error
	// LogInfo is a line that is logged at info level.
	LogInfo logline.Info
	// LogDebug is a line that is logged at debug level.
	LogDebug logline.Debug
)

// Log writes the line with err and fields.
func (l LogError) Log(logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
	logline.Error(l).Log(logger, err, fields)
}

// Log writes the line with fields.
func (l LogInfo) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	logline.Info(l).Log(logger, fields)
}

// Log writes the line with fields.
func (l LogDebug) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	logline.Debug(l).Log(logger, fields)
}

// UnsetLogger returns the replacement for a nil logger. It discards a module's lines. Unlike watermill.NopLogger, it
// lets [LoggerOrDefault] tell that the application has not chosen a logger.
func UnsetLogger() watermill.LoggerAdapter { return logline.Unset{} }

// LoggerOrDefault returns logger, or slog's default logger in place of [UnsetLogger]. Use it for a line that must
// appear even if the application has set no logger, such as a report of lost records.
func LoggerOrDefault(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	return logline.OrDefault(logger)
}
