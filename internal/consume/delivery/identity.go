package delivery

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The application's middlewares can change a message's ID or key, or split the message into several "parts". The outer
// stages store a failed message, but only the inbox stage, inside those middlewares, sees the final key. This file
// records the identity on both sides: [Delivery.RecordEntry] outside the middlewares, and [Delivery.ConfirmKey]
// inside them.

// Entry holds a message's IDs and key as they were before the application's middlewares ran.
type Entry struct {
	UUID string
	// Key is the result of the application's MessageID and IdempotencyKey functions before its
	// middlewares run.
	Key inbox.Key
	// ID is the ID under which the message's failures are recorded. It is Key.MessageID if a broker
	// delivers the message, and the ID of the stored row if the inbox does.
	ID string
	// IsRecorded is true once [Delivery.RecordEntry] has recorded the entry. Only middleware.Attempts does that,
	// so IsRecorded stays false if that middleware is not used.
	IsRecorded bool
}

// RecordEntry records the identity of the message before the application's middlewares run. It also forgets the key
// and the parts that an earlier attempt has confirmed.
func (d *Delivery) RecordEntry(entry Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()

	entry.IsRecorded = true
	d.entry = entry
	d.confirmedKey = inbox.Key{}
	d.partIDs = nil
}

// Entry returns the identity recorded by RecordEntry.
func (d *Delivery) Entry() Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.entry
}

// ConfirmKey records the deduplication key that was computed after the application's middlewares ran. It also
// collects the IDs for [Delivery.PartIDs].
//
// If a middleware splits the message, ConfirmKey is called for each part. A later key replaces the recorded one only
// if the recorded one still has the delivered ID, [Entry.ID]. The first part with a new ID therefore stays recorded, so
// the outer stages can see that an ID was changed.
func (d *Delivery) ConfirmKey(key inbox.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()

	// The key of another consumer says nothing about this delivery. Before RecordEntry, the entry has no consumer.
	if key.Consumer != d.entry.Key.Consumer {
		return
	}

	hasKey := d.confirmedKey.Consumer != ""

	// The list of parts begins when a second ID arrives.
	if d.partIDs == nil && hasKey && d.confirmedKey.MessageID != key.MessageID {
		d.partIDs = []string{d.confirmedKey.MessageID}
	}
	if d.partIDs != nil && d.partIDs[len(d.partIDs)-1] != key.MessageID {
		d.partIDs = append(d.partIDs, key.MessageID)
	}

	if !hasKey || d.confirmedKey.MessageID == d.entry.ID {
		d.confirmedKey = key
	}
}

// PartIDs returns the message IDs that ConfirmKey has received, if a middleware has split the message. It returns nil
// if they were all the same.
func (d *Delivery) PartIDs() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.partIDs)
}

// HasPartWithOwnID reports whether one of the parts has the ID with which the message was delivered or stored. Once
// that part commits, the whole message looks processed, although its other parts may not have run. Package rewriting
// then takes extra steps to keep those parts.
func (d *Delivery) HasPartWithOwnID() bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	return slices.ContainsFunc(d.partIDs, func(id string) bool {
		if id == "" { // would match the IDs below that are not set
			return false
		}
		if d.Stored != nil && id == d.Stored.DeliveredID {
			return true
		}
		return id == d.entry.ID || id == d.entry.Key.MessageID
	})
}

// ConfirmedKey returns the key recorded by ConfirmKey, and whether there is one.
func (d *Delivery) ConfirmedKey() (inbox.Key, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.confirmedKey, d.confirmedKey.Consumer != ""
}

// ClaimFirstPart records id if this is the delivery's first call, and reports whether id is the recorded ID. If a
// middleware splits a message, this identifies the first part, which alone may take the ID that is stored in the
// message's row.
func (d *Delivery) ClaimFirstPart(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.firstPartID == nil {
		d.firstPartID = &id
	}
	return *d.firstPartID == id
}
