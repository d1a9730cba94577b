package outboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// mirrorCountersToActivity makes the metric counters of the forwarder also update the activity counts that
// the console shows. The console has one count for the whole outbox, so the listeners ignore the topic.
func (f *Forwarder) mirrorCountersToActivity() {
	work := f.outbox.UnitOfWork()
	count := func(kind activity.Kind) telemetry.Listener {
		return func(n int64, _ string) { activity.Count(work, "", kind, n) } // the empty name means the outbox
	}

	f.telemetry.Metrics.Published.Listen(count(activity.Processed))
	f.telemetry.Metrics.Rejected.Listen(count(activity.Failed))
	f.telemetry.Metrics.Panics.Listen(count(activity.Failed))
	f.telemetry.Metrics.Dead.Listen(count(activity.Dead))
}

// errorType returns the error.type attribute for err. OpenTelemetry's conventions require a small
// set of values.
func errorType(err error) string {
	class := classOf(err)
	switch {
	case errors.Is(class, ErrRejected):
		return "rejected"
	case errors.Is(class, ErrBusy):
		return "busy"
	case errors.Is(class, ErrUnavailable):
		return "unavailable"
	default:
		return telemetry.ErrorOther
	}
}

// startSpan starts the span for publishing one row.
func (f *Forwarder) startSpan(ctx context.Context, row *queue.Row) (context.Context, queue.Span) {
	ctx, span := f.telemetry.StartSpan(ctx, row)

	// Only the publisher learns a record's partition and offset, so let it add them.
	if f.isKafka && span.IsRecording() {
		ctx = telemetry.WithPublishSpan(ctx, span.Span, row.Envelope.Topic, row.Envelope.Message.UUID)
	}

	return ctx, span
}

// setSpanOutcome records in span that the publisher has returned err.
func setSpanOutcome(span *queue.Span, err error) {
	if err != nil {
		span.SetFailed(errorType(err))
	} else {
		span.SetSucceeded()
	}
}
