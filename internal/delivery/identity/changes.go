package identity

import (
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Changes records what the middlewares of a consumer have done to tenants and idempotency keys in this process. The
// flags are never cleared.
//
// A message can be stored before it has passed those middlewares, for example during a pause. Changes then predicts
// whether its key is final. A message that has passed them needs no prediction.
type Changes struct {
	KeyChanged   atomic.Bool // a delivery's tenant or idempotency key was changed
	KeyUnchanged atomic.Bool // a delivery had an idempotency key, and neither it nor its tenant was changed
}

// Observe compares the key with which d entered and the key that reached the inbox stage, and sets the matching flag.
// It ignores a delivery from the inbox, whose key can come from its row instead of the middlewares.
func (c *Changes) Observe(d *delivery.Delivery) {
	key, ok := d.ConfirmedKey()
	if !ok || d.Stored != nil {
		return
	}

	// All of a consumer's deliveries share c. KeyUnchanged is the usual case, so it is read first, which saves a write
	// to shared memory for every message.
	entry := d.Entry().Key
	if key.Tenant != entry.Tenant || key.IdempotencyKey != entry.IdempotencyKey {
		c.KeyChanged.Store(true)
	} else if key.IdempotencyKey != "" && !c.KeyUnchanged.Load() {
		c.KeyUnchanged.Store(true)
	}
}
