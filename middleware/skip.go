package middleware

import (
	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// skip records that a delivery is skipped as a duplicate. It sets the delivery's outcome,
// increments the metric, marks the span and logs the reason at debug level. Every middleware that
// skips duplicates must call it.
func skip(msg *message.Message, metrics *telemetry.Inbox, key inbox.Key, firsts *inbox.Firsts, logger watermill.LoggerAdapter) {
	ctx := msg.Context()
	delivery.Of(msg).Report(delivery.Duplicate, nil)
	metrics.Skipped.Add(ctx, 1, key.Consumer)
	if span := trace.SpanFromContext(ctx); span.IsRecording() {
		span.SetAttributes(attribute.Bool("watermill_inbox.skipped", true))
	}
	said, first := fields(key), firsts.Of(key.MessageID)
	if first.MessageID != "" && first.MessageID != key.MessageID {
		said["first_message_uuid"], said["idempotency_key"], said["tenant"] = first.MessageID, key.IdempotencyKey, key.Tenant
	}
	if first.Accepted {
		logDuplicateAccepted.Log(logger, said)
		return
	}
	logDuplicateProcessed.Log(logger, said)
}
