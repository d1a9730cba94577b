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

// skip notes that a delivery is acknowledged without its handler, because the inbox has the message already: as a count, a debug line that says why,
// and a mark of the delivery's span. Everything that skips a duplicate calls it: [Seen], [SeenFormerly], [Inbox], [Batch], [Shared] and [Leased].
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
		logger.Debug("Message is accepted already and will be handled, skipped", said)
		return
	}
	logger.Debug("Message is handled already, skipped", said)
}
