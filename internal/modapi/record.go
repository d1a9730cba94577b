package modapi

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
)

// ErrPartitionUnavailable narrows a publisher's outboxstore.ErrBusy to one partition of a topic.
var ErrPartitionUnavailable = delivery.ErrPartitionUnavailable

// Record describes the record of a partitioned log from which a message was decoded.
type Record = introspect.Record

// WithRecord returns a context that carries r.
func WithRecord(ctx context.Context, r Record) context.Context { return introspect.WithRecord(ctx, r) }

// RecordIn returns the record that this library or watermill-kafka has put in ctx, or nil.
func RecordIn(ctx context.Context) *Record {
	if r := introspect.RecordIn(ctx); r != nil {
		return r
	}
	return introspect.WatermillRecord(ctx)
}

// DerivedUUID returns the UUID of a record that has none.
func DerivedUUID(topic string, partition int32, offset int64, digest [8]byte) string {
	return identity.DerivedUUID(topic, partition, offset, digest)
}

// UUIDUse reports how messageID uses the derived UUID of msg. The UUID is needed if the function gives no
// usable ID without it. It is replaced if the function puts another value in the place of an empty UUID.
func UUIDUse(messageID func(*message.Message) string, msg *message.Message) (needed, replaced bool) {
	_, use := identity.Fallback(messageID, msg)
	return use == identity.UUIDNeeded, use == identity.UUIDReplaced
}
