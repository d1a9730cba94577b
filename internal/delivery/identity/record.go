package identity

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file describes a delivery for the inbox store, in case the message must be stored. A row normally has the ID of
// its message. If different messages could share that ID, the row gets an ID of the form "ID#DIGEST" instead, and the
// row's header (rowformat.Origin, in Record.Details) names the message. The package comment lists those cases.
//
// A key is "confirmed" if it was computed after the application's middlewares, or if there are none. The "key
// functions" are the application's MessageID and IdempotencyKey functions. A message "enters" at the attempts stage,
// before the application's middlewares.

// Resolver computes the ID and key with which each delivery enters one middleware.Attempts. It also remembers, for each
// consumer, whether the application's middlewares change tenants or idempotency keys.
type Resolver struct {
	KeyFunctions
	// HasNoMiddlewares is set if the handler has no middlewares, so that a message keeps the identity with which it enters.
	HasNoMiddlewares bool

	changesByConsumer sync.Map // *Changes by consumer
}

// Record describes a delivery in the form in which the store receives it.
type Record struct {
	Delivery *delivery.Delivery
	// BeforeMiddlewares is the message before the application's middlewares.
	BeforeMiddlewares delivery.Snapshot
	// Key has the ID of the message's row.
	Key     inbox.Key
	Topic   string
	Details delivery.Details
	// Changes records whether the middlewares of the message's consumer change keys.
	Changes *Changes

	resolver *Resolver
}

// Enter returns the record of a delivery before the application's middlewares run. It also saves the message's UUID
// and key at this point in the [delivery.Delivery], which it begins if msg has none. For a retry from the inbox, it
// restores to msg the metadata that subscriber decorators had added.
func (v *Resolver) Enter(msg *message.Message) Record {
	d := delivery.Ensure(msg)
	consumer := v.Consumer(msg)
	if d.Stored != nil && d.Stored.Key.Consumer != consumer {
		// The inbox stored this message for a different consumer. Its row does not apply to this
		// consumer, so treat the message as if a broker had delivered it.
		d = delivery.New(msg, d.Pipeline)
	}

	r := Record{
		Delivery: d,
		Topic:    message.SubscribeTopicFromCtx(msg.Context()),
		Changes:  v.changesOf(consumer),
		resolver: v,
	}
	r.Details.UUID = d.Original.UUID
	// These are the values for a broker's message. For a message from the inbox, the row's Origin replaces them below.
	r.Details.Broker = true
	r.Details.Undecorated = d.Undecorated
	r.Details.AckDeadlineMillis = d.AckDeadline.Milliseconds()

	// entry is the result of the key functions at this point. It differs from r.Key if the message has a row.
	entry := inbox.Key{Consumer: consumer}
	var entryID string

	switch stored := d.Stored; {
	case stored == nil: // a broker delivers the message
		var keyFuncReturned bool
		entry, keyFuncReturned = v.brokerEntryKey(d, consumer, msg)
		entryID = entry.MessageID
		if entry.Digest == 0 { // a key from [delivery.WithKey] has the digest of its row
			entry.Digest = deliveredDigest(d, entryID)
		}

		r.Key = entry
		// Without middlewares, the key is already final, unless IdempotencyKey has panicked or the subscriber
		// could not decode the message.
		r.Details.KeyConfirmed = v.HasNoMiddlewares && keyFuncReturned && delivery.UnreadableIn(d) == nil

	case HasFixedKey(stored): // the key functions do not apply, except to show whether a middleware changes the ID
		entryID = v.estimateID(msg)
		r.Key = stored.Key
		r.Details.Origin = stored.Origin

	default: // the inbox retries a broker's message
		stored.RestoreAdded(msg, d.Original.Metadata)

		var keyFuncReturned bool
		entry, keyFuncReturned = v.estimateKey(consumer, msg)
		entryID = entry.MessageID
		r.Key = stored.Key
		r.Details.Origin = stored.Origin

		id := retryID(stored, entryID)
		r.Key.Digest = digestUnder(d, id)
		if id == entryID {
			entry.Digest = r.Key.Digest
		}

		// A key computed here, before the application's middlewares, is only an estimate. Do not
		// let it replace a stored key that an earlier delivery computed after them.
		computedAfterMiddlewares := stored.KeyConfirmed || stored.InnerID != ""
		if !computedAfterMiddlewares {
			// retryKey takes the keys from before and after the middlewares. They have not run, so entry serves as both.
			estimate := retryKey(stored, entry, entry, keyFuncReturned)
			r.Key.Tenant = estimate.Tenant
			r.Key.IdempotencyKey = estimate.IdempotencyKey
		}
	}

	d.RecordEntry(delivery.Entry{UUID: msg.UUID, ID: entryID, Key: entry})
	r.BeforeMiddlewares = delivery.Capture(msg)

	// Most messages have neither a tenant nor an idempotency key, and need no validation.
	if r.Key.Tenant == "" && r.Key.IdempotencyKey == "" {
		return r
	}

	return r.withoutInvalidKey()
}

// changesOf returns the Changes of consumer, and creates them for its first delivery.
func (v *Resolver) changesOf(consumer string) *Changes {
	changes, known := v.changesByConsumer.Load(consumer) // unlike LoadOrStore, this does not allocate
	if !known {
		changes, _ = v.changesByConsumer.LoadOrStore(consumer, new(Changes))
	}
	return changes.(*Changes)
}

// brokerEntryKey returns the key of a broker's message before the application's middlewares. A key from
// [delivery.WithKey] takes precedence over the key functions. keyFuncReturned is false if IdempotencyKey has panicked.
func (v *Resolver) brokerEntryKey(
	d *delivery.Delivery, consumer string, msg *message.Message,
) (key inbox.Key, keyFuncReturned bool) {
	if given, ok := delivery.KeyFrom(d, consumer, msg.UUID); ok {
		return given, true
	}
	if v.OnlyUUID {
		return inbox.Key{Consumer: consumer, MessageID: msg.UUID}, true
	}

	return v.estimateKey(consumer, msg)
}

// WithKey returns r with the tenant and idempotency key that the inbox stage has computed, marked as confirmed. The row
// keeps its ID. If the message has another ID than its row, the header records that ID as InnerID.
func (r Record) WithKey(key inbox.Key) Record {
	r.Key.Tenant = key.Tenant
	r.Key.IdempotencyKey = key.IdempotencyKey
	r.Details.KeyConfirmed = true
	r.Details.KeyFromMessage = false // applies only to an unconfirmed key

	// InnerID holds the message's ID unless the row's ID already is that ID. A row with a DeliveredID has an ID that
	// has a digest, or that an earlier release took from a middleware, so it always needs InnerID.
	r.Details.InnerID = ""
	rowHasOtherID := key.MessageID != r.Key.MessageID || r.Details.DeliveredID != ""
	if ValidID(key.MessageID) && rowHasOtherID {
		r.Details.InnerID = key.MessageID
	}

	return r.withoutInvalidKey()
}

// withoutInvalidKey clears both the tenant and the idempotency key if the database cannot store one of them, for
// example because it is too long. It marks the key as unconfirmed, and the next delivery computes both again.
func (r Record) withoutInvalidKey() Record {
	invalid := inbox.TextFault(r.Key.Tenant, inbox.MaxID) != "" ||
		inbox.TextFault(r.Key.IdempotencyKey, inbox.MaxID) != ""
	if invalid {
		r.Key.Tenant = ""
		r.Key.IdempotencyKey = ""
		r.Details.KeyConfirmed = false
	}

	return r
}

// WithGeneratedID replaces a missing or invalid ID. Deliveries with the same invalid ID get the same replacement. A
// message without any ID gets a random one, because nothing identifies its redeliveries. The replacement lets the store
// keep the message as a dead letter. It also serves as the UUID if the message has none, and the key becomes
// unconfirmed.
func (r Record) WithGeneratedID() Record {
	suffix := watermill.NewULID()
	if r.Key.MessageID != "" {
		suffix = digest(r.Key.MessageID)
	}

	r.Key.MessageID = "invalid-" + suffix
	r.Details.UUID = cmp.Or(r.Details.UUID, r.Key.MessageID)
	r.Details.GeneratedID = true
	r.Details.KeyConfirmed = false

	// A replay runs under the generated ID. A redelivery must have the digest of that run, or it would be a conflict.
	if r.Key.Digest != 0 {
		r.Key.Digest = deliveredDigest(r.Delivery, r.Key.MessageID)
	}

	return r
}

// InSeparateRow returns the record with which to store the message in a separate row, because the row with its ID holds a
// message that must not be replaced. The new ID is derived from the message, so its redeliveries find the same row.
//
// errIDTaken is the [delivery.ErrIDTaken] that the store has returned for r, or nil. If that error says that
// the row holds another payload, the new row's header records that as SecondPayload.
func (r Record) InSeparateRow(errIDTaken error) Record {
	r.Details.SecondPayload = errors.Is(errIDTaken, delivery.ErrSecondPayload)

	// The middlewares have not confirmed the key, and might tell two messages apart by their metadata alone.
	// ContentDigest covers both the payload and the metadata.
	if !r.Details.KeyConfirmed {
		return r.WithDigest(r.ContentDigest())
	}

	// The ID is final, so what the stores compare sets this row apart. Its header keeps the message's ID.
	r.Details.InnerID = cmp.Or(r.Details.InnerID, r.Key.MessageID)
	return r.WithDigest(fmt.Sprintf("%d %q %q", r.Key.Digest, r.Key.Tenant, r.Key.IdempotencyKey))
}

// WithDigest returns r with an ID of the form "ID#DIGEST", whose digest is that of detail. The header keeps the previous
// ID as DeliveredID, so that the message can still be deduplicated under it.
func (r Record) WithDigest(detail string) Record {
	r.Details.DeliveredID = cmp.Or(r.Details.DeliveredID, r.Key.MessageID)
	r.Details.GeneratedID = true
	r.Key.MessageID = appendDigest(r.Key.MessageID, detail)

	return r
}

// MessageKey returns the key of the message in the row of r, as far as it is known. It has no tenant or idempotency key
// unless they are confirmed or fixed by the row.
//
// Callers use the result to ask whether the message is already processed, and an unconfirmed key could match another
// message.
func (r Record) MessageKey() inbox.Key {
	key := r.Key
	details := r.Details

	// Replace the row's ID with the message's own ID. An earlier release can have stored an InnerID that it has not
	// confirmed, or the IDs of several parts. Neither shows whether the whole message is processed.
	hasUnconfirmedID := details.InnerID != "" && !details.KeyConfirmed
	if details.Parts == "" && !hasUnconfirmedID {
		key.MessageID = MessageIDOfRow(key.MessageID, details.Origin)
	}

	// MessageID can have changed since the row was written, and the retry may have failed before the inbox stage.
	if r.isRetryInItsRow() && (!hasUnconfirmedID || details.Edited) {
		key.MessageID = retryID(r.Delivery.Stored, r.Delivery.Entry().ID)
	}

	// A key with a lease (Claim) is fixed by its row, so it is final even if it is not marked as confirmed.
	if !details.KeyConfirmed && key.Claim == nil {
		key.Tenant = ""
		key.IdempotencyKey = ""
	}

	return key
}

// isRetryInItsRow reports whether r is the row from which the inbox delivers a broker's whole, decoded message.
func (r Record) isRetryInItsRow() bool {
	s := r.Delivery.Stored
	if s == nil || s.Key.MessageID != r.Key.MessageID {
		return false
	}

	return s.Broker && !HasFixedKey(s) && s.Parts == "" && s.DecodeErr == nil
}

// ForDeadHook returns r with the final ID of its row, and with the details by which the store keeps the dead hook from
// committing twice. id is the ID of the message in the row, under which the store records the hook.
func (r Record) ForDeadHook(id string) Record {
	row := r.Key.MessageID
	details := &r.Details
	details.MessageID = id

	// If the middlewares are known to leave keys unchanged, the store can deduplicate the hook under an unconfirmed key.
	if r.resolver.HasNoMiddlewares || (r.Changes.KeyUnchanged.Load() && !r.Changes.KeyChanged.Load()) {
		details.KeysStable = true
	}

	// The hook may already have committed under another ID of the same message. The store checks FormerID too, and
	// then does not run the hook again.
	switch {
	case id != row:
		details.FormerID = row
	case details.InnerID == row:
		// The row's ID comes from a middleware. An earlier release, with row format 2, stored such a message under its
		// delivered ID plus a digest of the middleware's ID.
		details.FormerID = appendDigest(r.Delivery.Entry().Key.MessageID, row)
	}

	return r
}
