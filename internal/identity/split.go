package identity

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// A middleware can split a message by calling the next handler once per part. A run ends at its first
// failure, so a processed ID does not prove that the whole message is processed. That applies to any
// ID that a middleware has changed. It applies to a delivered ID only if the consumer is known to give
// that ID to a part, because the failed duplicates of all other consumers must be acked.

// A PartStore persists the knowledge about split messages.
type PartStore interface {
	// MarkSplitting records that a middleware of the consumer has given a message's own ID to a part.
	MarkSplitting(ctx context.Context, consumer string) error
	// IsSplitting reports whether MarkSplitting was called for the consumer.
	IsSplitting(ctx context.Context, consumer string) (bool, error)
	// KeepRemainder adds a [Record.Remainder] to the retry queue, in a savepoint of the transaction of ctx.
	KeepRemainder(ctx context.Context, p inbox.Postponed, details delivery.Details, wait time.Duration) error
}

// A PartStoreSource is embedded by a store, like a [CopyReader].
type PartStoreSource func() PartStore

func (s PartStoreSource) partStore() PartStore { return s() }

// PartStoreOf returns the PartStore of store, or nil.
func PartStoreOf[T any](store T) PartStore {
	if s, ok := unwrap.As[interface{ partStore() PartStore }](store); ok {
		return s.partStore()
	}
	return nil
}

// IsSplitting reports whether SetSplitting was called for the consumer.
func (v *Resolver) IsSplitting(consumer string) bool { return v.changes.of(consumer).splitting.Load() }

// SetSplitting records that a middleware of the consumer has given a message's own ID to a part.
func (v *Resolver) SetSplitting(consumer string) { v.changes.of(consumer).splitting.Store(true) }

// AssumeSplitting treats this message as if its consumer were marked as splitting.
func (r *Record) AssumeSplitting() { r.splitting = true }

func (r Record) isSplitting() bool { return r.splitting || r.resolver.IsSplitting(r.Key.Consumer) }

// PartsOf returns the IDs in [rowformat.Origin.Parts].
func PartsOf(origin rowformat.Origin) []string {
	parts, _ := url.ParseQuery(origin.Parts) // malformed entries are left out
	return parts["id"]
}

func encodeParts(ids ...string) string { return url.Values{"id": ids}.Encode() }

// Parts returns the IDs of the message's known parts.
func (r Record) Parts() []string { return PartsOf(r.Details.Origin) }

// PartKeys returns the keys of the message's known parts. The idempotency key is known for at most one
// part, and can be an estimate.
func (r Record) PartKeys() (keys []inbox.Key) {
	for _, id := range r.Parts() {
		key := inbox.Key{Consumer: r.Key.Consumer, MessageID: id}
		if id == OfRow(r.Key.MessageID, r.Details.Origin) {
			key.Tenant, key.IdempotencyKey = r.Key.Tenant, r.Key.IdempotencyKey
		}
		keys = append(keys, key)
	}
	return keys
}

// MayBeSplit reports whether it is unknown if the message's ID stands for all of it, or only for a part.
func (r Record) MayBeSplit() bool {
	parts := len(r.Parts())
	return !r.split && (parts == 1 || parts == 0 && r.Details.InnerID != "" && !r.Details.KeyConfirmed)
}

// AsSplit returns a record for which MayBeSplit is false, because the message counts as split.
func (r Record) AsSplit() Record {
	r.split = true
	return r
}

// unverified returns the record of a message that has not reached the inbox stage.
func (r Record) unverified() Record {
	id := OfRow(r.Key.MessageID, r.Details.Origin)
	if r.Details.Parts == "" && ValidID(id) && r.isSplitting() {
		r.Details.Parts, r.Details.KeyConfirmed, r.distinction = encodeParts(id), false, r.contentDigest()
	}
	return r
}

// Remainder returns the record of a separate row for a message that the inbox delivers. A part with the
// ID of the delivered row finishes that row, so the other parts need the separate row. ok is false if
// the message cannot have such a part.
func (r Record) Remainder() (remainder Record, ok bool) {
	d, details, id := r.Delivery, &r.Details, r.Key.MessageID
	if _, digested := cutDigest(id); d.Stored == nil || digested && details.GeneratedID || IsReused(r.Key) {
		return r, false
	}
	parts := r.Parts()
	if seen := d.Parts(); len(seen) > len(parts) {
		parts = seen
	}
	if !slices.Contains(parts, id) {
		if !r.isSplitting() {
			return r, false
		}
		parts = append(parts, id)
	}
	r.Key.Claim, details.OrderingKey = nil, d.Stored.OrderingKey
	if hasFixedKey(d.Stored) {
		// TransportID, InnerID and the digest make release f43aed7 skip the first part, whatever MessageID returns.
		details.Origin = rowformat.Origin{Broker: true, Undecorated: true, FromAccepted: true, TransportID: true, InnerID: id, Parts: encodeParts(parts...)}
		details.Probed = true
		return r.qualified(id), true
	}
	if details.InnerID = ""; details.DeliveredID != "" {
		details.InnerID = id
	}
	details.Parts, details.KeyConfirmed, details.Probed = encodeParts(parts...), false, true
	return r.qualified(r.contentDigest()), true
}
