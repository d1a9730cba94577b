package middleware

import (
	"fmt"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// withOrigin adds to r the facts that depend on the transport's context values. They must be
// stored, because a retry from the inbox does not have those values.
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
		// The final ID is unknown, and other messages can have the same ID at this point.
		r.innerID = digest(fmt.Sprintf("%q %s", d.Original.Metadata, d.Original.Payload))
	}
	return r
}

// reproducible reports whether the idempotency key of r can be computed from the stored message
// alone. Such a key is recomputed on a retry, so that a corrected key function also applies to
// stored messages.
func (t *turn) reproducible(r record) bool {
	bare, _ := estimateKey(r.key.Consumer, r.delivery.Original.Message(r.delivery.WithoutTransport(r.delivery)), t.cfg.InboxConfig)
	return bare.IdempotencyKey == r.key.IdempotencyKey && bare.Tenant == r.key.Tenant
}

// idChanges records which consumers have middlewares that change message IDs.
type idChanges struct{ changed, unchanged sync.Map }

// always reports whether the ID was changed in every delivery of the consumer so far. It returns
// false before the first delivery.
func (c *idChanges) always(consumer string) bool {
	_, changed := c.changed.Load(consumer)
	_, unchanged := c.unchanged.Load(consumer)
	return changed && !unchanged
}

// observe records a delivery, and reports whether it is the consumer's first with a changed ID.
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

// detectChangedID warns once per consumer if a middleware changes message IDs.
func (t *turn) detectChangedID() {
	d := t.record.delivery
	if key, ok := d.Confirmed(); ok && d.Stored == nil && t.ids.observe(key.Consumer, key.MessageID != t.record.key.MessageID) {
		logMessageIDChanged.Log(t.cfg.Logger, fields(key))
	}
}
