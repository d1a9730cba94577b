package middleware

import (
	"fmt"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// withOrigin records in r which parts of the message's key and metadata were derived from values
// that the broker's subscriber put in the context. A retry from the inbox lacks those values, so it
// must reuse the stored parts instead of recomputing them.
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
	r.details.KafkaValues = transport.SaveKafkaValues(t.ctx)
	if _, confirmed := d.Confirmed(); !confirmed && t.ids.always(r.key.Consumer) {
		// So far, this consumer's middlewares have always changed the message ID, but they have not
		// run far enough to reveal this message's new ID. Different messages can share the
		// delivered ID, so identify this one by a hash of its content.
		r.innerID = r.contentDigest()
	}
	return r
}

func (r record) contentDigest() string {
	return digest(fmt.Sprintf("%q %s", transport.StableMetadata(r.delivery.Original.Metadata), r.delivery.Original.Payload))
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

// always reports whether a middleware has changed the message ID in every delivery observed for the
// consumer so far. It returns false if none has been observed.
func (c *idChanges) always(consumer string) bool {
	_, unchanged := c.unchanged.Load(consumer)
	return c.ever(consumer) && !unchanged
}

// ever reports whether a middleware has changed the message ID in any delivery observed for the
// consumer so far.
func (c *idChanges) ever(consumer string) bool {
	_, changed := c.changed.Load(consumer)
	return changed
}

// observe records whether a middleware changed the message ID in a delivery. It returns true the
// first time that changed is true for the consumer.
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
