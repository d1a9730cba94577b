package logline

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
)

// Risk is a warning that the application's setup can lose, duplicate or reorder messages, or weakens
// retries or an operator's control. It is logged at warning level, or at error level if the logger has
// no warning level. A [Policy] can accept or reject it. Its event must be listed in [RiskEvents].
//
// Warnings about incidents and performance are [Info] lines, which never fail anything.
type Risk line

// Advisory is logged and accepted like a [Risk], but never fails anything. Use it if the library has no
// evidence that this setup is unsafe, and for a new check, because a program that starts under
// Config.Strict must keep starting. Its event must be listed in [RiskEvents].
type Advisory line

// Log writes the line with fields. During a router's startup, the logger's [Policy] also records a risk that the
// application has not accepted, which fails that startup under Config.Strict.
func (l Risk) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	if policy := policyOf(logger); !policy.Accepts(l.Event) {
		policy.record(l, fields)
	}
	Advisory(l).Log(logger, fields)
}

// Log writes the line with fields, as a warning. If the application has accepted the event, the line is written at
// info level instead, with the field "accepted". If the application has set no logger, a warning goes to slog's
// default logger.
func (l Advisory) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	all := escapeFields(logger, line(l).withFixedFields(fields))
	if policyOf(logger).Accepts(l.Event) {
		all["accepted"] = true
		logger.Info(l.Message, all)
		return
	}

	logger = OrDefault(logger)
	if warn := warnFunc(logger); warn != nil {
		warn(l.Message, all)
		return
	}

	// The logger has no warning level, so the line is logged at error level, which needs an error. Watermill's
	// standard logger prints that error as the field "err", and overwrites any such field of the line. If the line has
	// that field, its text therefore becomes the error, so that it is not lost.
	text := "unsafe setup"
	if cause, ok := all["err"].(string); ok {
		text = cause
	}

	logger.Error(l.Message, errors.New(text), all)
}

// If returns l if there is evidence that the setup is unsafe, and otherwise l as an [Advisory].
//
// Config.Strict thus rejects a setup that is known to be unsafe, and only warns of one that might be.
func (l Risk) If(evidence bool) Line {
	if evidence {
		return l
	}
	return Advisory(l)
}

// Err returns an error that describes the risk if the [Policy] of logger rejects it, and otherwise
// nil. It logs nothing, so a risk can be logged once and still fail every delivery.
func (l Risk) Err(logger watermill.LoggerAdapter, fields watermill.LogFields) error {
	if !l.Rejected(logger) {
		return nil
	}
	return l.strictError(fields)
}

// Rejected reports whether the [Policy] of logger is strict and does not accept the risk.
func (l Risk) Rejected(logger watermill.LoggerAdapter) bool {
	policy := policyOf(logger)
	return policy != nil && policy.Strict && !policy.Accepts(l.Event)
}

// strictError returns the error with which a strict policy rejects the risk. It has the content of the log line.
func (l Risk) strictError(fields watermill.LogFields) error {
	all := line(l).withFixedFields(fields)

	// The subjects are the fields that say what the risk affects, such as the consumer. The three fixed fields have
	// other places in the text.
	var subjects []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if name != "event" && name != "detail" && name != "remedy" {
			subjects = append(subjects, fmt.Sprintf("%s=%q", name, fmt.Sprint(all[name])))
		}
	}

	text := "Config.Strict rejects " + l.Event
	if len(subjects) > 0 {
		text += " (" + strings.Join(subjects, " ") + ")"
	}

	text += ": " + strings.TrimPrefix(l.Message, warningPrefix) + "."
	if detail, ok := all["detail"]; ok {
		text += fmt.Sprint(" ", detail)
	}

	if remedy, ok := all["remedy"]; ok {
		text += fmt.Sprint(" Fix: ", remedy)
	}

	return errors.New(text)
}
