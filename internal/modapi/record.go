package modapi

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
)

// ErrPartitionUnavailable narrows a publisher's outboxstore.ErrBusy to one partition of a topic. The forwarder then
// delays only the failed message and its ordering key.
var ErrPartitionUnavailable = delivery.ErrPartitionUnavailable

// Record describes the record of a partitioned log from which a message was decoded.
type Record = introspect.Record

// WithRecord returns a context that carries r. A subscriber sets it on a message before it calls the handler's
// functions for IDs and ordering keys, which can read the record's key and position.
func WithRecord(ctx context.Context, r Record) context.Context { return introspect.WithRecord(ctx, r) }

// RecordIn returns the record that this library or watermill-kafka has put in ctx, or nil.
func RecordIn(ctx context.Context) *Record {
	if r := introspect.RecordIn(ctx); r != nil {
		return r
	}
	return introspect.WatermillRecord(ctx)
}

// DerivedUUID returns the UUID of a record whose producer has set none. The UUID names the record's position, so it is
// the same for every delivery. The library recognizes this format, and inbox rows contain it, so a module must not
// build it itself.
func DerivedUUID(topic string, partition int32, offset int64, digest [8]byte) string {
	return identity.DerivedUUID(topic, partition, offset, digest)
}

// UUIDUse reports how messageID uses the derived UUID of msg. The UUID is needed if the function gives no usable ID
// without it. It is replaced if the function puts another value in the place of an empty UUID.
//
// watermill-kafka leaves the UUID of such a record empty. If replaced is true, the subscriber must do the same, so that
// the record keeps its message ID when an application switches between the two subscribers.
func UUIDUse(messageID func(*message.Message) string, msg *message.Message) (needed, replaced bool) {
	_, use := identity.Fallback(messageID, msg)
	return use == identity.UUIDNeeded, use == identity.UUIDReplaced
}
