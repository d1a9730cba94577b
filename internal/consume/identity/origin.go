package identity

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// WithOrigin records in r which parts of the message's key and metadata were derived from values
// that the broker's subscriber put in the context. A retry from the inbox lacks those values, so it
// must reuse the stored parts instead of recomputing them. ctx is the message's context before the
// application's middlewares.
func (r Record) WithOrigin(ctx context.Context) Record {
	d := r.Delivery
	v := r.resolver
	consumer := r.Key.Consumer
	entered := r.Entered

	switch {
	case r.Changes.ID.Load():
		r.Details.IDs = delivery.IDsChanged
	case r.Changes.SameID.Load() || v.Final:
		r.Details.IDs = delivery.IDsStable
	default:
		r.Details.IDs = delivery.IDsUnknown
	}

	if d.Stored != nil { // the process that stored the message may not have known that keys change
		r.Details.KeyFromMessage = r.Details.KeyFromMessage && !r.Changes.Key.Load()
		return r
	}

	r.Details.KafkaValues = introspect.SaveKafkaValues(ctx)
	if delivery.UnreadableIn(ctx) != nil {
		return r
	}

	r.Details.AheadOfOffset = introspect.RecordIn(ctx) != nil
	entry := d.Entry().Key

	bare := inbox.Key{MessageID: entered.UUID}
	if !v.OnlyUUID {
		bare, _ = v.estimate(consumer, entered.Message(d.WithoutTransport(ctx)))
	}

	r.Details.TransportID = bare.MessageID != entry.MessageID && ValidID(entry.MessageID)
	r.Details.TransportTenant = bare.Tenant != entry.Tenant
	r.Details.TransportKey = bare.IdempotencyKey != entry.IdempotencyKey
	r.Details.Decorated = d.HasInbox && !d.Undecorated
	r.Details.AddedMetadata = d.TransportMetadata(entered.Metadata)

	if r.Key.IdempotencyKey != "" {
		// A key that the stored message alone yields is recomputed on a retry, so that a corrected
		// key function also applies to stored messages.
		stored, _ := v.estimate(consumer, d.Original.Message(d.WithoutTransport(d)))
		r.Details.RecomputeKey = stored.IdempotencyKey == r.Key.IdempotencyKey && stored.Tenant == r.Key.Tenant
		r.Details.KeyFromMessage = r.Provisional() && !r.KeyNeedsMiddlewares(ctx)
	}

	return r
}

// Provisional reports whether the identity of r was computed before the application's middlewares.
func (r Record) Provisional() bool {
	return !r.Details.KeyConfirmed && r.Distinction == "" && r.Details.InnerID == ""
}

// KeyWasWrong reports whether a broker's message that the inbox delivers has reached the inbox stage with another tenant
// or idempotency key than its provisional key.
func (r *Record) KeyWasWrong() bool {
	if s := r.Delivery.Stored; s == nil || !s.Broker || s.Edited || !r.Provisional() {
		return false
	}
	key, confirmed := r.Delivery.Confirmed()
	return confirmed && (key.Tenant != r.Key.Tenant || key.IdempotencyKey != r.Key.IdempotencyKey)
}

// KeyNeedsMiddlewares reports whether a middleware has changed a tenant or idempotency key of the consumer, or
// IdempotencyKey reads a context value that a middleware may set.
func (r Record) KeyNeedsMiddlewares(ctx context.Context) bool {
	return r.Changes.Key.Load() || (r.resolver.IdempotencyKey != nil && r.resolver.keyReadsContext(ctx, r.Entered))
}

// ContentDigest returns a digest of the delivered payload and metadata.
func (r Record) ContentDigest() string {
	return digest(fmt.Sprintf("%q %s", transport.StableMetadata(r.Delivery.Original.Metadata), r.Delivery.Original.Payload))
}

// keyReadsContext reports whether the IdempotencyKey function looks up a context value, other than those
// of Watermill's router.
func (f Functions) keyReadsContext(ctx context.Context, entered delivery.Snapshot) (reads bool) {
	watched := &watchedContext{Context: ctx}
	msg := entered.Message(watched)
	watched.read.Store(false)
	defer func() { reads = recover() != nil || watched.read.Load() }()
	f.idempotencyKey(msg)
	return false
}

type watchedContext struct {
	context.Context
	read atomic.Bool
}

func (c *watchedContext) Value(key any) any {
	if !delivery.IsRouterKey(key) {
		c.read.Store(true)
	}
	return c.Context.Value(key)
}
