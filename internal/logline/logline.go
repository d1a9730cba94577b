// Package logline defines log lines that have a stable event name.
//
// Each package declares its lines in logs.go and logs only through them. The documentation tests
// read those declarations, so their fields must be string constants.
package logline

import (
	"maps"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
)

// line holds the fixed parts of a log line.
type line struct {
	// Event is the snake_case name that alerts and searches match. It never changes.
	Event string
	// Message is a short statement of what happened.
	Message string
	// Detail is an optional explanation, usually the consequence for the message.
	Detail string
	// Remedy is the optional action that the operator should take.
	Remedy string
}

// Line is an [Info] or a [Risk].
type Line interface {
	Log(logger watermill.LoggerAdapter, fields watermill.LogFields)
}

// Error is a line that is logged at error level.
type Error line

// Info is a line that is logged at info level. If its message starts with "WARNING: ", it is logged
// at warning level instead, provided that the logger has such a level.
type Info line

// Debug is a line that is logged at debug level.
type Debug line

// Log writes the line with err and fields.
func (l Error) Log(logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
	plain(logger).Error(l.Message, safeError(logger, err), safeFields(logger, line(l).with(fields)))
}

// Log writes the line with fields.
func (l Info) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	log := plain(logger).Info
	if strings.HasPrefix(l.Message, warningPrefix) {
		if warn := warnFunc(logger); warn != nil {
			log = warn
		}
	}
	log(l.Message, safeFields(logger, line(l).with(fields)))
}

// Log writes the line with fields.
func (l Debug) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	plain(logger).Debug(l.Message, safeFields(logger, line(l).with(fields)))
}

// with returns a copy of fields with the line's fixed fields added. A "detail" or "remedy" in
// fields replaces the fixed text.
func (l line) with(fields watermill.LogFields) watermill.LogFields {
	all := make(watermill.LogFields, len(fields)+3)
	if l.Detail != "" {
		all["detail"] = l.Detail
	}
	if l.Remedy != "" {
		all["remedy"] = l.Remedy
	}
	maps.Copy(all, fields)
	all["event"] = l.Event
	return all
}
