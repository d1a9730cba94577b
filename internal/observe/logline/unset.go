package logline

import "github.com/ThreeDotsLabs/watermill"

// Unset replaces a nil logger. It writes errors to slog's default logger, and discards the other levels. It has no
// warning level, so the warnings about the setup, such as a [Risk], are written as errors. An application that passes
// watermill.NopLogger gets no lines at all.
type Unset struct {
	watermill.NopLogger

	// fields holds the fields from With, or is nil. It is a pointer, so that loggers can be compared with ==.
	fields *watermill.LogFields
}

// Error writes the line to slog's default logger. It looks that logger up for each line, because an application can
// call slog.SetDefault after it has created the library's components.
func (u Unset) Error(msg string, err error, fields watermill.LogFields) {
	watermill.NewSlogLogger(nil).Error(msg, err, u.allFields(fields))
}

// With returns a logger that adds fields to every error.
func (u Unset) With(fields watermill.LogFields) watermill.LoggerAdapter {
	all := u.allFields(fields)
	return Unset{fields: &all}
}

// allFields returns a new map with the logger's fields and the given ones.
func (u Unset) allFields(fields watermill.LogFields) watermill.LogFields {
	if u.fields == nil {
		return fields.Copy()
	}
	return u.fields.Add(fields)
}

// Discards reports whether logger discards the lines below error level.
func Discards(logger watermill.LoggerAdapter) bool {
	switch withoutPolicy(logger).(type) {
	case Unset, watermill.NopLogger:
		return true
	}
	return false
}
