// Package logline defines log lines that have an event name.
//
// Each package declares its lines in logs.go and logs only through them. The documentation tests
// read those declarations, so their fields must be string constants.
//
// make docs writes each declaration and its comment to docs/reference/log-events.md, together with
// the comment sections of this package that have a heading. If the rejection of a [Risk] or a
// [Caution] does not simply fail the startup, end its comment with a paragraph that starts with
// "Effect: ".
package logline

import (
	"maps"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
)

// line holds the fixed parts of a log line.
//
// # Fields
//
// The library logs through Watermill's logger. The compatibility policy covers the event name and
// the text of each line; see docs/upgrading.md#compatibility-policy. Some texts use older terms than
// the manual, and "detail" then explains them.
//
//   - event: The name of the event. Use it in searches and alerts.
//   - router: The router's name, if it has one. To label the lines of a subscriber or publisher,
//     pass it logger.With(watermill.LogFields{"router": name}).
//   - detail, remedy: What the event means and what to do, if the text does not already say so.
//   - consumer, topic, message_uuid, seq: The affected consumer, topic, message ID and row number.
//   - schedule: The name of the recurring message.
//   - attempts: In handler lines, the number of failed deliveries.
//   - attempt: In forwarder lines, how many times the message has been claimed for publishing.
//   - rejections: In forwarder lines, how many of the message's failures have counted toward
//     MaxRejections. This includes unclassified errors that were attributed to the message.
//
// The library adds no payload, lease token or password to a log line. It does log the text of your
// handler's errors.
type line struct {
	// Event is the snake_case name that alerts and searches match.
	Event string
	// Message is a short statement of what happened.
	Message string
	// Detail is an optional explanation, usually the consequence for the message.
	Detail string
	// Remedy is the optional action that the operator should take.
	Remedy string
}

// Line is an [Info] or a [Warning].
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

// Log writes the line with err and fields, and escapes their control characters.
//
// logger can be a policyLogger, the router's wrapper that escapes the lines of Watermill itself. The Log methods in
// this file have already escaped their line, so they bypass that wrapper (withoutPolicy).
func (l Error) Log(logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
	withoutPolicy(logger).Error(l.Message, escapeError(logger, err), escapeFields(logger, line(l).withFixedFields(fields)))
}

// Log writes the line with fields, at warning or info level; see [Info].
func (l Info) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	log := withoutPolicy(logger).Info
	if strings.HasPrefix(l.Message, warningPrefix) {
		if warn := warnFunc(logger); warn != nil {
			log = warn
		}
	}

	log(l.Message, escapeFields(logger, line(l).withFixedFields(fields)))
}

// Log writes the line with fields.
func (l Debug) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	withoutPolicy(logger).Debug(l.Message, escapeFields(logger, line(l).withFixedFields(fields)))
}

// withFixedFields returns a copy of fields with the line's fixed fields added. A "detail" or "remedy" in
// fields replaces the fixed text, but an "event" does not, because alerts match that name.
func (l line) withFixedFields(fields watermill.LogFields) watermill.LogFields {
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
