package delivery

import (
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The application's middlewares can change a message's tenant and idempotency key. The outer stages store a failed
// message, but only the inbox stage, inside those middlewares, sees the final key. This file records the identity on
// both sides: [Delivery.RecordEntry] outside the middlewares, and [Delivery.ConfirmKey] inside them.

// Entry holds a message's IDs and key as they were before the application's middlewares ran.
type Entry struct {
	UUID string
	// ID is the result of the application's MessageID function, which the middlewares must not change.
	ID string
	// Key is the result of the application's MessageID and IdempotencyKey functions. It has only the consumer if the
	// message's row fixes its key.
	Key inbox.Key
	// IsRecorded is true once [Delivery.RecordEntry] has recorded the entry. Only middleware.Attempts does that,
	// so IsRecorded stays false if that middleware is not used.
	IsRecorded bool
}

// RecordEntry records the identity of the message before the application's middlewares run. It also forgets the key
// that an earlier attempt has confirmed.
func (d *Delivery) RecordEntry(entry Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()

	entry.IsRecorded = true
	d.entry = entry
	d.confirmedKey = inbox.Key{}
}

// Entry returns the identity recorded by RecordEntry.
func (d *Delivery) Entry() Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.entry
}

// ConfirmKey records the deduplication key that was computed after the application's middlewares ran.
func (d *Delivery) ConfirmKey(key inbox.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()

	// The key of another consumer says nothing about this delivery. Before RecordEntry, the entry has no consumer.
	if key.Consumer != d.entry.Key.Consumer {
		return
	}

	d.confirmedKey = key
}

// ConfirmedKey returns the key recorded by ConfirmKey, and whether there is one.
func (d *Delivery) ConfirmedKey() (inbox.Key, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.confirmedKey, d.confirmedKey.Consumer != ""
}
