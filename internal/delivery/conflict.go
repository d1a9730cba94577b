package delivery

import "github.com/watermill-inbox/watermill-inbox/inbox"

// RecordConflict records that a different message has the ID of key, whether or not that halts the delivery. The
// attempts stage warns of it. d may be nil.
func (d *Delivery) RecordConflict(key inbox.Key) {
	if d != nil {
		d.conflict.Store(&key)
	}
}

// Conflict returns the key of the latest call of [Delivery.RecordConflict], or nil.
func (d *Delivery) Conflict() *inbox.Key { return d.conflict.Load() }
