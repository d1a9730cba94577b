package identity

import (
	"hash/maphash"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// recentIDs is the number of slots in [Payloads], at 24 bytes each.
const recentIDs = 4096

var seed = maphash.MakeSeed()

// Payloads detects an ID that arrives with different payloads. It keeps hashes of recent deliveries,
// and an ID replaces any other ID that hashes to its slot. The zero value is ready to use.
type Payloads struct {
	mu    sync.Mutex
	slots []slot
}

type slot struct {
	id      uint64
	content uint64 // of the handled delivery, or else of the first
	mixed   bool   // the ID has arrived with different contents
	handled bool
}

// A Sighting identifies a delivery in [Payloads]. The zero value is ignored.
type Sighting struct{ id, content uint64 }

// Arrive records a delivery before its handler runs, because a concurrent duplicate can finish before
// the handled delivery does.
func (p *Payloads) Arrive(d *delivery.Delivery) Sighting {
	key := d.Entry().Key
	if key.MessageID == "" || d.Stored != nil && d.Stored.Edited {
		return Sighting{}
	}
	s := Sighting{id: maphash.Comparable(seed, [2]string{key.Consumer, key.MessageID})}
	if key.IdempotencyKey != "" { // the key declares which messages are the same, whatever their payloads
		s.content = maphash.Comparable(seed, [2]string{key.Tenant, key.IdempotencyKey})
	} else {
		s.content = maphash.Bytes(seed, d.Original.Payload)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.slots == nil {
		p.slots = make([]slot, recentIDs)
	}
	if at := &p.slots[s.id%recentIDs]; at.id != s.id {
		*at = slot{id: s.id, content: s.content}
	} else if at.content != s.content {
		at.mixed = true
	}
	return s
}

// Leave records the outcome of a delivery. It reports whether the delivery was skipped as a duplicate
// of a message with another payload.
func (p *Payloads) Leave(s Sighting, d *delivery.Delivery) (reused bool) {
	outcome, _ := d.Outcome()
	if s == (Sighting{}) || outcome != delivery.Handled && outcome != delivery.Duplicate || !keptKey(d) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch at := &p.slots[s.id%recentIDs]; {
	case at.id != s.id:
	case outcome == delivery.Handled:
		at.content, at.handled = s.content, true
	default:
		return at.mixed && (!at.handled || at.content != s.content)
	}
	return false
}

// Differs reports whether a failed delivery has another payload than an earlier one with its ID.
func (p *Payloads) Differs(s Sighting, d *delivery.Delivery) bool {
	if s == (Sighting{}) || !keptKey(d) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := &p.slots[s.id%recentIDs]
	return at.id == s.id && at.content != s.content
}

// keptKey reports whether the inbox stage used the key with which the delivery arrived.
func keptKey(d *delivery.Delivery) bool {
	key, _ := d.Confirmed()
	entry := d.Entry().Key
	return key.MessageID == entry.MessageID && key.IdempotencyKey == entry.IdempotencyKey && d.Parts() == nil
}

// Reused returns the record for a message whose ID belongs to another message. Its row gets a fixed ID
// that depends on the payload, so a replay runs the handler, and a redelivery adds no second row.
func (r Record) Reused() Record {
	d := r.Delivery
	entry := d.Entry().Key
	r.Key = inbox.Key{
		Consumer: entry.Consumer, Tenant: entry.Tenant, IdempotencyKey: entry.IdempotencyKey,
		MessageID: "reused-" + digest(entry.MessageID+"\x00"+entry.IdempotencyKey+"\x00"+string(d.Original.Payload)),
	}
	r.Details, r.distinction = delivery.Details{UUID: d.Original.UUID}, ""
	return r.storable()
}
