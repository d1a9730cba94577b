package ambient

import (
	"context"
	"log/slog"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Logger writes each warning once per pool and call site. It uses the router's logger while a handler has a
// transaction or a leased handler is being rehearsed, and otherwise [log/slog].
type Logger struct {
	// Gate is the state that all users of the pool share. It remembers which warnings were logged, and knows the
	// running handlers, through which the router's logger is reached.
	Gate     *connpool.Gate
	reporter connpool.Reporter // of the call's own handler, if that is known
}

// LogLostContext logs a call that lacks the context of its unit of work.
func (l Logger) LogLostContext(ctx context.Context, site string) {
	l.warnOnce(ctx, logContextLost, site, nil)
}

// LogRejection logs a call whose context does not lead to a usable transaction of its unit of work. In a dry run,
// that call still runs, so LogRejection also logs once that the writes of a dry run are not atomic.
func (l Logger) LogRejection(ctx context.Context, rejection *Rejection, dryRun bool) {
	if dryRun {
		l.warnOnce(ctx, logNotAtomic, "", nil)
	}
	l.warnOnce(ctx, logContextLost, rejection.Site, rejection.Reason)
}

// LogSkippedPublish logs a message that the outbox has skipped as a duplicate during a dry run.
func (l Logger) LogSkippedPublish(ctx context.Context, site, topic, messageID string) {
	if l.Gate.MarkFirstAt(logDuplicateSkipped.Event + site) {
		l.warn(ctx, logDuplicateSkipped, map[string]any{"call_site": site, "topic": topic, "message_uuid": messageID})
	}
}

// LogInvalidMessage logs the validation error of a message that a store has rejected during a dry run. The site is
// unknown if the store has begun the transaction itself, so each topic is logged separately.
func (l Logger) LogInvalidMessage(ctx context.Context, site, topic string, cause error) {
	if l.Gate.MarkFirstAt(logMessageInvalid.Event + site + topic) {
		l.warn(ctx, logMessageInvalid, map[string]any{"call_site": site, "topic": topic, "err": cause.Error()})
	}
}

// warnOnce writes line, unless the pool has already logged that event for site. site and cause are optional.
func (l Logger) warnOnce(ctx context.Context, line logline.Advisory, site string, cause error) {
	// MarkFirstAt also records the event and site, so it returns true only once for them.
	if !l.Gate.MarkFirstAt(line.Event + site) {
		return
	}

	fields := map[string]any{}
	if site != "" {
		fields["call_site"] = site
	}
	if cause != nil {
		fields["err"] = cause.Error()
	}

	l.warn(ctx, line, fields)
}

// warn writes line to a router's logger if it can reach one, and otherwise to log/slog.
func (l Logger) warn(ctx context.Context, line logline.Advisory, fields map[string]any) {
	// A call that has lost its context does not know its handler. The reporter of any running handler on the
	// pool also reaches a router's logger. l is a copy, so the choice lasts only for this call.
	if l.reporter == nil {
		l.reporter = l.Gate.Reporter()
	}
	if l.reporter == nil {
		l.reporter = l.Gate.LeasedReporter()
	}

	if l.reporter != nil {
		l.reporter.Report(line, fields)
		return
	}

	attrs := []any{"event", line.Event}
	for name, value := range fields {
		attrs = append(attrs, name, value)
	}

	slog.WarnContext(ctx, line.Message, append(attrs, "detail", line.Detail, "remedy", line.Remedy)...)
}
