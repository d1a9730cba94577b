package identity

import (
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// Changes records what the middlewares of a consumer have done to identities in this process. The flags are never
// cleared.
//
// A message can be stored before it has passed those middlewares, for example during a pause. Changes then predicts
// whether its ID and key are final. A message that has passed them needs no prediction.
type Changes struct {
	IDChanged, IDUnchanged atomic.Bool // at least one delivery's ID was changed, or stayed the same
	KeyChanged             atomic.Bool // a delivery's tenant or idempotency key was changed
	KeyUnchanged           atomic.Bool // a delivery had an idempotency key, and neither it nor its tenant was changed
}

// Observe compares the identity with which d entered and the identity that reached the inbox stage, and sets the
// matching flags. It ignores a delivery from the inbox, whose key can come from its row instead of the middlewares. It
// returns true the first time that a middleware has changed a message ID.
func (c *Changes) Observe(d *delivery.Delivery) (firstChangedID bool) {
	key, ok := d.ConfirmedKey()
	if !ok || d.Stored != nil {
		return false
	}

	// All of a consumer's deliveries share c. KeyUnchanged and IDUnchanged are the usual case, so each is read first,
	// which saves a write to shared memory for every message.
	entry := d.Entry().Key
	if key.Tenant != entry.Tenant || key.IdempotencyKey != entry.IdempotencyKey {
		c.KeyChanged.Store(true)
	} else if key.IdempotencyKey != "" && !c.KeyUnchanged.Load() {
		c.KeyUnchanged.Store(true)
	}

	if key.MessageID != entry.MessageID {
		return !c.IDChanged.Swap(true)
	}
	if !c.IDUnchanged.Load() {
		c.IDUnchanged.Store(true)
	}

	return false
}

// AllIDsChanged reports whether the ID was changed in every observed delivery, and in at least one. The ID with which a
// message is delivered is then unlikely to be the ID under which it is deduplicated.
func (c *Changes) AllIDsChanged() bool { return c.IDChanged.Load() && !c.IDUnchanged.Load() }
