package identity

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// WithOrigin records in r which parts of the message's key and metadata were derived from values
// that the broker's subscriber put in the context. A retry from the inbox lacks those values, so it
// must reuse the stored parts instead of recomputing them. entered is the message before the
// application's middlewares, and ctx is its context.
func (r Record) WithOrigin(ctx context.Context, entered delivery.Snapshot) Record {
	d, v, consumer := r.Delivery, r.resolver, r.Key.Consumer
	r.Details.IDs = v.changes.ids(consumer)
	if d.Stored != nil {
		return r
	}
	if r.Details.KafkaValues = introspect.SaveKafkaValues(ctx); delivery.UnreadableIn(ctx) != nil {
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
	provisional := !r.Details.KeyConfirmed && !r.Ambiguous() && r.Details.InnerID == ""
	if r.Key.IdempotencyKey != "" {
		// A key that the stored message alone yields is recomputed on a retry, so that a corrected
		// key function also applies to stored messages.
		stored, _ := v.estimate(consumer, d.Original.Message(d.WithoutTransport(d)))
		r.Details.RecomputeKey = stored.IdempotencyKey == r.Key.IdempotencyKey && stored.Tenant == r.Key.Tenant
		r.Details.KeyFromMessage = provisional && !v.changes.of(consumer).key.Load() && !v.keyReadsContext(ctx, entered)
	}
	if !provisional {
		return r
	}
	if v.changes.always(consumer) {
		// The middlewares have not run far enough to reveal this message's ID, and different
		// messages can share the delivered ID.
		r.distinction = r.contentDigest()
	}
	return r.unverified()
}

// NeedsProbe reports whether the message must pass the application's middlewares before it is
// stored. They take a probe for a success, so it runs only if they have changed an identity, or if an
// idempotency key may depend on them. The arguments are those of [Record.WithOrigin].
//
// A key may depend on them if IdempotencyKey reads the context, or if no message has passed the
// middlewares in this process yet.
func (r Record) NeedsProbe(ctx context.Context, entered delivery.Snapshot) bool {
	v := r.resolver
	o := v.changes.of(r.Key.Consumer)
	return o.id.Load() || o.key.Load() || o.splitting.Load() || v.IdempotencyKey != nil && (!o.sameID.Load() || v.keyReadsContext(ctx, entered))
}

func (r Record) contentDigest() string {
	return digest(fmt.Sprintf("%q %s", transport.StableMetadata(r.Delivery.Original.Metadata), r.Delivery.Original.Payload))
}

// keyReadsContext reports whether the IdempotencyKey function looks up a context value, which a
// middleware may set.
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
	c.read.Store(true)
	return c.Context.Value(key)
}
