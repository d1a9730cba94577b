package identity

import (
	"context"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// A middleware can reject a message before another middleware has provided its idempotency key, for example by
// decrypting the payload. Without that key, the inbox cannot tell whether the message is a duplicate of a processed
// one, so the dead hook must not compensate for it. This file decides whether a dying message has its key.

// WithProvidedKey reports whether the idempotency key of a dying message is known. rejected is the message as the
// application's middlewares have left it. If one of them has provided the key, the returned record has that key.
func (r Record) WithProvidedKey(rejected *message.Message) (_ Record, provided bool) {
	if !r.mayAwaitKey() {
		return r, true
	}

	// A retry lacks the context values of the broker's subscriber, so the key function cannot repeat the stored key.
	keysChange := r.Changes.KeyChanged.Load()
	if r.Delivery.Stored != nil && (r.Details.TransportKey || r.Details.TransportTenant) {
		return r, r.Key.IdempotencyKey != "" && !keysChange
	}

	key, lacksValue := r.resolver.keyAsRejected(r.Key.Consumer, rejected)
	if key.IdempotencyKey == "" {
		return r, false
	}

	// A later middleware may add the missing value, unless this consumer's middlewares are known to leave keys alone.
	keysStable := r.Changes.KeyUnchanged.Load() && !keysChange
	if lacksValue && !keysStable {
		return r, false
	}

	entry := r.Delivery.Entry().Key
	if key.Tenant == entry.Tenant && key.IdempotencyKey == entry.IdempotencyKey {
		return r, !keysChange
	}

	// The key stays unconfirmed, so it can suppress the hook, but cannot discard the message as a duplicate.
	r.Key.Tenant = key.Tenant
	r.Key.IdempotencyKey = key.IdempotencyKey
	r.Details.KeysStable = true
	r.Details.KeyFromMessage = false
	r.Details.RecomputeKey = false

	return r.withoutInvalidKey(), true
}

// MayAwaitTenant reports whether r has an idempotency key without a tenant, which a middleware could still provide.
// The message cannot show whether one would, so the caller asks a [TenantKeyCheck].
func (r Record) MayAwaitTenant() bool {
	return r.Key.IdempotencyKey != "" && r.Key.Tenant == "" && r.mayAwaitKey()
}

// mayAwaitKey reports whether a middleware could still provide or change the message's idempotency key.
func (r Record) mayAwaitKey() bool {
	d := r.Delivery
	if r.resolver.IdempotencyKey == nil || r.resolver.HasNoMiddlewares {
		return false
	}

	_, reachedInbox := d.ConfirmedKey()
	if reachedInbox || !r.IsProvisional() {
		return false
	}

	// A message that cannot be decoded never reaches the middlewares.
	if d.Stored != nil {
		return !HasFixedKey(d.Stored) && d.Stored.DecodeErr == nil
	}

	_, hasGivenKey := delivery.KeyFrom(d, r.Key.Consumer, d.Entry().UUID)
	return !hasGivenKey && delivery.UnreadableIn(d) == nil
}

// keyAsRejected applies the key functions to a copy of msg. lacksValue reports whether they have looked for a context
// value that msg does not have, other than those of Watermill's router.
func (f KeyFunctions) keyAsRejected(consumer string, msg *message.Message) (key inbox.Key, lacksValue bool) {
	var sawMiss atomic.Bool
	watched := ctxvalue.WithLookup(msg.Context(), func(parent context.Context, contextKey any) any {
		value := parent.Value(contextKey)
		if value == nil && !delivery.IsRouterKey(contextKey) {
			sawMiss.Store(true)
		}
		return value
	})

	copied := delivery.Snapshot{UUID: msg.UUID, Payload: msg.Payload, Metadata: msg.Metadata}.Message(watched)
	sawMiss.Store(false) // only the lookups of the key function count

	key.Consumer = consumer
	defer func() { _ = recover() }() // after a panic, the key stays empty
	key.Tenant, key.IdempotencyKey = f.idempotencyKey(copied)

	return key, sawMiss.Load()
}
