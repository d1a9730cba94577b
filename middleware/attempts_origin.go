package middleware

import (
	"fmt"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// withOrigin adds the facts that a retry of a broker's message cannot determine, because it lacks the transport's context.
func (t *turn) withOrigin(r record) record {
	d := r.delivery
	if d.Stored != nil || delivery.UnreadableIn(t.ctx) != nil {
		return r
	}
	entry := d.Entry().Key
	bare, _ := estimateKey(r.key.Consumer, t.entered.Message(d.WithoutTransport(t.ctx)), t.cfg.InboxConfig)
	r.details.TransportID = bare.MessageID != entry.MessageID && validID(entry.MessageID)
	r.details.TransportTenant = bare.Tenant != entry.Tenant
	r.details.TransportKey = bare.IdempotencyKey != entry.IdempotencyKey
	r.details.Decorated = d.HasInbox && !d.Undecorated
	r.details.AddedMetadata = d.TransportMetadata(t.entered.Metadata)
	if _, confirmed := d.Confirmed(); !confirmed && t.ids.always(r.key.Consumer) {
		// The final id is unknown, and other messages can have the same id here.
		r.innerID = digest(fmt.Sprintf("%q %s", d.Original.Metadata, d.Original.Payload))
	}
	return r
}

// reproducible reports whether the stored bytes alone yield the idempotency key of r.
// Such a key is computed again, so that a corrected key function applies to stored messages.
func (t *turn) reproducible(r record) bool {
	bare, _ := estimateKey(r.key.Consumer, r.delivery.Original.Message(r.delivery.WithoutTransport(r.delivery)), t.cfg.InboxConfig)
	return bare.IdempotencyKey == r.key.IdempotencyKey && bare.Tenant == r.key.Tenant
}

// idChanges records which consumers have middlewares that change message ids.
type idChanges struct{ changed, unchanged sync.Map }

// always reports whether all of the consumer's deliveries so far, and at least one, had their id changed.
func (c *idChanges) always(consumer string) bool {
	_, changed := c.changed.Load(consumer)
	_, unchanged := c.unchanged.Load(consumer)
	return changed && !unchanged
}

// observe records a delivery, and reports whether it is the consumer's first with a changed id.
func (c *idChanges) observe(consumer string, changed bool) (first bool) {
	set := &c.unchanged
	if changed {
		set = &c.changed
	}
	_, known := set.Load(consumer) // unlike LoadOrStore, this does not allocate
	if !known {
		_, known = set.LoadOrStore(consumer, true)
	}
	return changed && !known
}

// detectChangedID warns once if the middlewares of a consumer change message ids.
func (t *turn) detectChangedID() {
	d := t.record.delivery
	if key, ok := d.Confirmed(); ok && d.Stored == nil && t.ids.observe(key.Consumer, key.MessageID != t.record.key.MessageID) {
		t.cfg.Logger.Info("WARNING: a middleware changes the message id, so failed messages cannot be stored under their final id. "+
			"Compute the id in MessageID from the delivered message", fields(key))
	}
}
