package middleware

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

// The application's middlewares can replace or drop an error on its way to the outer stages. The inner stages
// therefore also record their outcome in the [delivery.Delivery], with the functions in this file.

// reportDuplicate acts on a delivery that must not run, because a store knows its ID or idempotency key. Every stage
// that skips duplicates must call it, with the firsts that the store has filled in.
//
// It returns nil for a duplicate. For a conflict, it halts the delivery and returns a permanent error, which the stage
// must return. The application's middlewares must not see a success then, because they could delete data that a replay
// needs. [Attempts] stores the message as dead.
func reportDuplicate(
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

	if !mustKeep(first, logger) {
		reportSkipped(msg, metrics, key, first, logger)
		return nil
	}

	err := conflictError(key, first, logger)
	d.Halt(delivery.Halt{Reason: delivery.IDReused, Err: err, Key: key})
	return Permanent(err)
}

// mustKeep reports whether a delivery conflicts with first, and the application has not accepted its loss.
func mustKeep(first delivery.First, logger watermill.LoggerAdapter) bool {
	return first.Conflict && !identity.LogIDReused.AcceptedBy(logger)
}

// conflictError returns the error of a message that conflicts with first. It names the ID, which the dead letter lacks.
func conflictError(key inbox.Key, first delivery.First, logger watermill.LoggerAdapter) error {
	// The rejection also says how to accept conflicts. Only package router and Chain have that setting.
	err := identity.LogIDReused.Err(logger, keyFields(key))
	if err == nil {
		err = fmt.Errorf("message %q: %w", key.MessageID, identity.ErrIDReused)
	}

	if first.DeadSeq != 0 {
		return fmt.Errorf("%w: %w", identity.ErrReusedCompensatedID, err)
	}
	return err
}

// reportSkipped records that a delivery is skipped as a duplicate of first, which can be the zero value. It sets the
// delivery's outcome, increments the metric, marks the span and logs the reason.
func reportSkipped(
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
	fields := keyFields(key)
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

// reportingResult wraps next, the stage that commits the handler's work, and records its result in the
// [delivery.Delivery]. Outer middlewares can then tell whether the work was committed, even if an application's
// middleware replaces or drops the error.
func reportingResult(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		d := delivery.OfMessage(msg)

		// The stage is used without the outer stages, so nothing would read the result.
		if d == nil {
			return runUnacked(msg, next)
		}

		if err := earlierErrorIfCanceled(msg); err != nil {
			return nil, err
		}

		run := d.EnterUnit(msg)
		err = errDidNotReturn // remains if next panics
		defer func() { err = leaveUnit(d, run, err) }()

		return runUnacked(msg, next)
	}
}

// leaveUnit records the end of run, and returns the error that the application's middlewares receive.
func leaveUnit(d *delivery.Delivery, run *delivery.Run, err error) error {
	if isIgnored(err) {
		d.LeaveUnitIgnored(run)
		return nil
	}

	d.LeaveUnit(run, err)
	return err
}

// runUnacked calls next with a message that is not acked yet. A middleware such as Watermill's InstantAck, or an earlier
// run, may have acked msg. The handler's Nack would then have no effect, and its unfinished work would commit.
func runUnacked(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	if delivery.IsAcked(msg) {
		return pipeline.RunWithCopy(msg, next)
	}
	return next(msg)
}

// earlierErrorIfCanceled returns the error of the previous run if that run has failed and the context of msg is
// canceled.
//
// This happens if the application places Watermill's Retry around its Timeout. The handler fails, Timeout leaves a
// canceled context in the message, and Retry runs the inner stages again with it. They would report an interruption,
// which counts as no attempt and replaces the real failure. The message would be redelivered indefinitely.
func earlierErrorIfCanceled(msg *message.Message) error {
	if msg.Context().Err() == nil {
		return nil
	}
	if previous := delivery.OfMessage(msg).Verdict(); previous.FailedInside {
		return previous.Cause
	}
	return nil
}
