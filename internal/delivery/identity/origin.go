package identity

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file fills in the origin of a message that is about to be stored. The origin (rowformat.Origin) is a header in
// the stored row, which tells a later retry how far it can trust the stored key, and what it cannot compute again.

// WithOrigin returns r with its Details completed for the store. They say which parts of the key and metadata were
// derived from values that the broker's subscriber put in the context. A retry from the inbox lacks those values, so it
// must reuse the stored parts instead of recomputing them. To find those parts, WithOrigin calls the application's key
// functions on copies of the message. ctx is the message's context before the application's middlewares.
func (r Record) WithOrigin(ctx context.Context) Record {
	d := r.Delivery
	resolver := r.resolver
	consumer := r.Key.Consumer

	// A message from the inbox already has its origin. Only KeyFromMessage can be outdated, because the process that
	// stored the message may not have known that a middleware changes keys, or may have had no key function.
	if d.Stored != nil {
		gainedKeyFunction := d.Stored.Key.IdempotencyKey == "" && resolver.IdempotencyKey != nil
		if gainedKeyFunction || r.Changes.KeyChanged.Load() {
			r.Details.KeyFromMessage = false
		}
		return r
	}

	// Store the context values of watermill-kafka, such as the partition and offset, so that a retry has them too.
	r.Details.KafkaValues = introspect.SaveKafkaValues(ctx)

	// Without the function, no middleware can give the message a key or a tenant, so no tenant's erasure can miss it.
	r.Details.KeyFromMessage = resolver.IdempotencyKey == nil && r.IsProvisional()

	// The marshaler could not decode the message, so the results of the key functions would say nothing about it.
	if delivery.UnreadableIn(ctx) != nil {
		return r
	}

	// Only this library's Kafka subscribers put a record in the context. They ack records ahead of the committed
	// offset, so the partition's next consumer can receive the stored message again.
	r.Details.AheadOfOffset = introspect.RecordIn(ctx) != nil

	// Compute the key as a retry would, without the subscriber's values. A part that differs from entryKey depends on
	// those values. A part whose function panics stays empty, and is compared like any other result.
	entryKey := d.Entry().Key
	asRetry := inbox.Key{MessageID: r.BeforeMiddlewares.UUID}
	if !resolver.OnlyUUID {
		asRetry, _ = resolver.estimateKey(consumer, r.BeforeMiddlewares.Message(d.WithoutTransport(ctx)))
	}

	r.Details.TransportID = asRetry.MessageID != entryKey.MessageID && ValidID(entryKey.MessageID)
	r.Details.TransportTenant = asRetry.Tenant != entryKey.Tenant
	r.Details.TransportKey = asRetry.IdempotencyKey != entryKey.IdempotencyKey

	// The subscriber decorators run again on a retry, and may drop a message that they have already changed. With
	// Decorated, such a message becomes dead instead of being lost. AddedMetadata lets the retry restore the entries
	// that the decorators cannot add again.
	r.Details.Decorated = d.HasInbox && !d.Undecorated
	r.Details.AddedMetadata = d.TransportMetadata(r.BeforeMiddlewares.Metadata)

	if r.Key.IdempotencyKey != "" {
		// A key that the stored message alone yields is recomputed on a retry, so that a corrected
		// key function also applies to stored messages.
		fromOriginal, _ := resolver.estimateKey(consumer, d.Original.Message(d.WithoutTransport(d)))
		r.Details.RecomputeKey = fromOriginal.IdempotencyKey == r.Key.IdempotencyKey && fromOriginal.Tenant == r.Key.Tenant
		// An unconfirmed key is still reliable if no middleware affects it. Canceling the message then also makes the
		// inbox skip other messages with that key.
		r.Details.KeyFromMessage = r.IsProvisional() && !r.KeyNeedsMiddlewares(ctx)
	}

	return r
}

// IsProvisional reports whether the key of r was computed before the application's middlewares, which may still change
// it. A row with an InnerID has passed those middlewares.
func (r Record) IsProvisional() bool {
	return !r.Details.KeyConfirmed && r.Details.InnerID == ""
}

// KeyWasWrong reports whether a message was stored with a provisional tenant and idempotency key, and its retry has now
// reached the inbox stage with different ones. That shows that a middleware changes keys, so the caller stops trusting
// the consumer's provisional keys. An edited message is ignored, because the edit can have changed its key.
func (r *Record) KeyWasWrong() bool {
	stored := r.Delivery.Stored
	if stored == nil || !stored.Broker || stored.Edited || !r.IsProvisional() {
		return false
	}

	key, confirmed := r.Delivery.ConfirmedKey()
	if !confirmed {
		return false
	}

	return key.Tenant != r.Key.Tenant || key.IdempotencyKey != r.Key.IdempotencyKey
}

// KeyNeedsMiddlewares reports whether a middleware has changed a tenant or idempotency key of the consumer, or
// IdempotencyKey reads a context value that a middleware may set. A key that was computed before the middlewares may
// then be wrong. To find out, it can call the application's IdempotencyKey function on a copy of the message.
func (r Record) KeyNeedsMiddlewares(ctx context.Context) bool {
	if r.Changes.KeyChanged.Load() {
		return true
	}
	return r.resolver.IdempotencyKey != nil && r.resolver.keyReadsContext(ctx, r.BeforeMiddlewares)
}

// ContentDigest returns a digest of the delivered payload and metadata. It tells apart messages with the same ID, and
// omits the metadata that changes on a redelivery, so that a redelivery gets the same digest.
func (r Record) ContentDigest() string {
	original := &r.Delivery.Original
	return digest(fmt.Sprintf("%q %s", broker.StableMetadata(original.Metadata), original.Payload))
}

// keyReadsContext reports whether the IdempotencyKey function looks up a context value, other than those
// of Watermill's router. A panic counts as such a lookup.
func (f KeyFunctions) keyReadsContext(ctx context.Context, entered delivery.Snapshot) (reads bool) {
	var sawLookup atomic.Bool
	watched := ctxvalue.WithLookup(ctx, func(parent context.Context, key any) any {
		if !delivery.IsRouterKey(key) {
			sawLookup.Store(true)
		}
		return parent.Value(key)
	})

	msg := entered.Message(watched)
	sawLookup.Store(false) // only the lookups of the key function count

	defer func() {
		if recover() != nil {
			reads = true
		}
	}()
	f.idempotencyKey(msg)

	return sawLookup.Load()
}
