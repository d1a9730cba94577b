package logline

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"
)

// Risk is a warning that the application's setup is known to lose, duplicate, reorder or leak messages, or to disable
// retries or an operator's control. A [Policy] rejects it, unless the application has accepted its event.
//
// Warnings about incidents and performance are [Info] lines, which never fail anything.
type Risk line

// Caution is a warning about a setup that can be unsafe, but that correct programs have too. A [Policy] rejects it only
// under Config.Strict.
type Caution line

// Advisory is a warning that never fails anything. Use it if the library has no evidence that this setup is unsafe, or
// if a failure would not make it safer.
type Advisory line

// Warning is a [Risk], a [Caution] or an [Advisory]. It is logged at warning level, or at error level if the logger has
// no warning level. Its event must be listed in [RiskEvents].
type Warning interface {
	Line
	// Name returns the event name.
	Name() string
	// Rejected reports whether the [Policy] of logger rejects the warning.
	Rejected(logger watermill.LoggerAdapter) bool
	// Err returns an error that describes the warning if the [Policy] of logger rejects it, and otherwise nil. It logs
	// nothing, so a warning can be logged once and still fail every delivery.
	Err(logger watermill.LoggerAdapter, fields watermill.LogFields) error
}

// Log writes the line with fields. If the risk is rejected, it also fails a startup that is in progress.
func (l Risk) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	if l.Rejected(logger) {
		PolicyOf(logger).record(newRejection(line(l), fields))
	}
	Advisory(l).Log(logger, fields)
}

// Name implements [Warning].
func (l Risk) Name() string { return l.Event }

// Rejected implements [Warning].
func (l Risk) Rejected(logger watermill.LoggerAdapter) bool {
	policy := PolicyOf(logger)
	return policy != nil && !policy.Accepts(l.Event)
}

// Err implements [Warning].
func (l Risk) Err(logger watermill.LoggerAdapter, fields watermill.LogFields) error {
	if !l.Rejected(logger) {
		return nil
	}
	return newRejection(line(l), fields)
}

// AcceptedBy reports whether the [Policy] of logger accepts the risk.
func (l Risk) AcceptedBy(logger watermill.LoggerAdapter) bool {
	return PolicyOf(logger).Accepts(l.Event)
}

// OrAdvisory returns l if there is evidence that the setup is unsafe, and otherwise l as an [Advisory].
func (l Risk) OrAdvisory(evidence bool) Warning {
	if evidence {
		return l
	}
	return Advisory(l)
}

// OrCaution returns l if the setup is known to be unsafe, and otherwise l as a [Caution].
func (l Risk) OrCaution(knownUnsafe bool) Warning {
	if knownUnsafe {
		return l
	}
	return Caution(l)
}

// Log writes the line with fields. If the caution is rejected, it also fails a startup that is in progress.
func (l Caution) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	if l.Rejected(logger) {
		PolicyOf(logger).record(l.rejection(fields))
	}
	Advisory(l).Log(logger, fields)
}

// Name implements [Warning].
func (l Caution) Name() string { return l.Event }

// Rejected implements [Warning].
func (l Caution) Rejected(logger watermill.LoggerAdapter) bool {
	return Risk(l).Rejected(logger) && PolicyOf(logger).Strict
}

// Err implements [Warning].
func (l Caution) Err(logger watermill.LoggerAdapter, fields watermill.LogFields) error {
	if !l.Rejected(logger) {
		return nil
	}
	return l.rejection(fields)
}

func (l Caution) rejection(fields watermill.LogFields) rejection {
	r := newRejection(line(l), fields)
	r.onlyUnderStrict = true
	return r
}

// Log writes the line with fields, as a warning. If the application has accepted the event, the line is written at
// info level instead, with the field "accepted". If the application has set no logger, a warning goes to slog's
// default logger.
func (l Advisory) Log(logger watermill.LoggerAdapter, fields watermill.LogFields) {
	all := escapeFields(logger, line(l).withFixedFields(fields))
	if PolicyOf(logger).Accepts(l.Event) {
		all["accepted"] = true
		logger.Info(l.Message, all)
		return
	}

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

// Name implements [Warning].
func (l Advisory) Name() string { return l.Event }

// Rejected implements [Warning]. It returns false.
func (Advisory) Rejected(watermill.LoggerAdapter) bool { return false }

// Err implements [Warning]. It returns nil.
func (Advisory) Err(watermill.LoggerAdapter, watermill.LogFields) error { return nil }
