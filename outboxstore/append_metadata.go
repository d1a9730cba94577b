package outboxstore

import (
	"context"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// storedMetadata returns the metadata to store for msg: its own, the trace context, and the
// correlation ID of the message that is being handled. It does not modify msg.
func storedMetadata(ctx context.Context, msg *message.Message) map[string]string {
	metadata := traced(ctx, msg)
	id, handling := delivery.CorrelationID(msg.Context())
	if !handling {
		id, _ = delivery.CorrelationID(ctx)
	}
	if id == "" || metadata[delivery.CorrelationKey] != "" {
		return metadata
	}
	correlated := make(map[string]string, len(metadata)+1)
	maps.Copy(correlated, metadata)
	correlated[delivery.CorrelationKey] = id
	if metadataFault(correlated) != "" { // another service's bad ID must not fail the handler
		return metadata
	}
	return correlated
}
