package identity

import (
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// changes records what the middlewares of each consumer have done to identities in this process.
// It decides only about messages that have not passed those middlewares.
type changes struct{ consumers sync.Map }

type observed struct {
	id, sameID atomic.Bool // a delivery's ID was changed, and a delivery's ID was not
	key        atomic.Bool // a delivery's tenant or idempotency key was changed
	sameKey    atomic.Bool // a delivery had an idempotency key, and neither it nor its tenant was changed
	splitting  atomic.Bool // see [Resolver.SetSplitting]
}

func (c *changes) of(consumer string) *observed {
	o, known := c.consumers.Load(consumer) // unlike LoadOrStore, this does not allocate
	if !known {
		o, _ = c.consumers.LoadOrStore(consumer, new(observed))
	}
	return o.(*observed)
}

func (c *changes) ids(consumer string) delivery.IDs {
	switch o := c.of(consumer); {
	case o.id.Load():
		return delivery.IDsChanged
	case o.sameID.Load():
		return delivery.IDsStable
	}
	return delivery.IDsUnknown
}

// always reports whether the ID was changed in every observed delivery, and in at least one.
func (c *changes) always(consumer string) bool {
	o := c.of(consumer)
	return o.id.Load() && !o.sameID.Load()
}

// keysStable implements [delivery.Details.KeysStable].
func (c *changes) keysStable(consumer string) bool {
	o := c.of(consumer)
	return o.sameKey.Load() && !o.key.Load()
}

// Observe compares the identity with which d entered and the identity that reached the inbox stage.
// It returns true the first time that a middleware of the consumer has changed a message ID.
func (v *Resolver) Observe(d *delivery.Delivery) (firstChangedID bool) {
	key, ok := d.Confirmed()
	if !ok || d.Stored != nil {
		return false
	}
	o, entry := v.changes.of(key.Consumer), d.Entry().Key
	if key.Tenant != entry.Tenant || key.IdempotencyKey != entry.IdempotencyKey {
		o.key.Store(true)
	} else if key.IdempotencyKey != "" && !o.sameKey.Load() {
		o.sameKey.Store(true)
	}
	if key.MessageID != entry.MessageID {
		return !o.id.Swap(true)
	}
	if !o.sameID.Load() {
		o.sameID.Store(true)
	}
	return false
}

// ChangesIDs reports whether a middleware of the consumer has changed a message ID.
func (v *Resolver) ChangesIDs(consumer string) bool { return v.changes.of(consumer).id.Load() }
