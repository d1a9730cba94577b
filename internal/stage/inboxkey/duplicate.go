package inboxkey

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// ReportDuplicate acts on a delivery that must not run, because a store knows its ID or idempotency key. Every stage
// that skips duplicates must call it, with the firsts that the store has filled in.
//
// It returns nil for a duplicate. For a conflict, it halts the delivery and returns a permanent error, which the stage
// must return. The application's middlewares must not see a success then, because they could delete data that a replay
// needs. The attempts stage stores the message as dead.
func ReportDuplicate(
	msg *message.Message,
	metrics *telemetry.Inbox,
	key inbox.Key,
	firsts *delivery.Firsts,
	logger watermill.LoggerAdapter,
) error {
	d := delivery.OfMessage(msg)
	first := firsts.Of(key)
	if first.DeadSeq != 0 {
		d.SetSkippedAsCompensated(true)
	}

	if first.Conflict {
		d.RecordConflict(key)
	}

	if !MustKeep(first, logger) {
		ReportSkipped(msg, metrics, key, first, logger)
		return nil
	}

	err := conflictError(key, first, logger)
	d.Halt(delivery.Halt{Reason: delivery.IDReused, Err: err, Key: key})
	return failure.Permanent(err)
}

// MustKeep reports whether a delivery conflicts with first, and the application has not accepted its loss.
func MustKeep(first delivery.First, logger watermill.LoggerAdapter) bool {
	return first.Conflict && !identity.LogIDReused.AcceptedBy(logger)
}

// conflictError returns the error of a message that conflicts with first. It names the ID, which the dead letter lacks.
func conflictError(key inbox.Key, first delivery.First, logger watermill.LoggerAdapter) error {
	// The rejection also says how to accept conflicts. Only package router and Chain have that setting.
	err := identity.LogIDReused.Err(logger, LogFields(key))
	if err == nil {
		err = fmt.Errorf("message %q: %w", key.MessageID, identity.ErrIDReused)
	}

	if first.DeadSeq != 0 {
		return fmt.Errorf("%w: %w", identity.ErrReusedCompensatedID, err)
	}
	return err
}

// ReportSkipped records that a delivery is skipped as a duplicate of first, which can be the zero value. It sets the
// delivery's outcome, increments the metric, marks the span and logs the reason.
func ReportSkipped(
	msg *message.Message,
	metrics *telemetry.Inbox,
	key inbox.Key,
	first delivery.First,
	logger watermill.LoggerAdapter,
) {
	ctx := msg.Context()
	delivery.OfMessage(msg).RecordSkip(msg)
	metrics.Skipped.Add(ctx, 1, key.Consumer)

	if span := trace.SpanFromContext(ctx); span.IsRecording() {
		span.SetAttributes(attribute.Bool("watermill_inbox.skipped", true))
	}

	if identity.LogIfCompensated(logger, key, first) {
		return
	}

	// If the first message has another ID, this message is a duplicate by its idempotency key.
	fields := LogFields(key)
	if first.MessageID != "" && first.MessageID != key.MessageID {
		fields["first_message_uuid"] = first.MessageID
		fields["idempotency_key"] = key.IdempotencyKey
		fields["tenant"] = key.Tenant
	}

	if first.Conflict {
		fields["conflict"] = true
	}

	if first.Accepted {
		logDuplicateAccepted.Log(logger, fields)
		return
	}

	logDuplicateProcessed.Log(logger, fields)
}
