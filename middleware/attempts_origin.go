package middleware

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// withOrigin adds the facts that a retry of a broker's message cannot determine, because it lacks the transport's context.
func (t *turn) withOrigin(r record) record {
	d := r.delivery
	if d.Stored != nil {
		return r
	}
	entry := d.Entry().Key
	bare, _ := estimateKey(r.key.Consumer, t.entered.View(d.WithoutTransport(t.ctx)), t.cfg.InboxConfig)
	r.details.TransportID = bare.MessageID != entry.MessageID && validID(entry.MessageID)
	r.details.TransportTenant = bare.Tenant != entry.Tenant
	r.details.TransportKey = bare.IdempotencyKey != entry.IdempotencyKey
	r.details.Decorated = d.HasInbox && !d.Undecorated
	if d.Undecorated {
		r.details.AddedMetadata = rowformat.AddedMetadata(d.Original.Metadata, t.entered.Metadata)
	}
	if _, confirmed := d.Confirmed(); !confirmed && t.changesIDs(r.key.Consumer) {
		// The final id is unknown, and other messages can have the same id here.
		r.innerID = digest(fmt.Sprintf("%q %s", d.Original.Metadata, d.Original.Payload))
	}
	return r
}

// reproducible reports whether the stored bytes alone yield the idempotency key of r.
// Such a key is computed again, so that a corrected key function applies to stored messages.
func (t *turn) reproducible(r record) bool {
	bare, _ := estimateKey(r.key.Consumer, r.delivery.Original.View(r.delivery.WithoutTransport(r.delivery)), t.cfg.InboxConfig)
	return bare.IdempotencyKey == r.key.IdempotencyKey && bare.Tenant == r.key.Tenant
}

func (a *attempts) changesIDs(consumer string) bool {
	_, found := a.idChangers.Load(consumer)
	return found
}

// detectChangedID records and logs that the middlewares of a consumer change message ids.
func (t *turn) detectChangedID() {
	d := t.record.delivery
	key, ok := d.Confirmed()
	if !ok || d.Stored != nil || key.MessageID == t.record.key.MessageID {
		return
	}
	if _, known := t.idChangers.LoadOrStore(key.Consumer, true); !known {
		t.cfg.Logger.Info("WARNING: a middleware changes the message id, so failed messages cannot be stored under their final id. "+
			"Compute the id in MessageID from the delivered message", fields(key))
	}
}
