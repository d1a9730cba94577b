package identity

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Resolver identifies the deliveries that pass one middleware.Attempts.
type Resolver struct {
	Functions
	// OnlyUUID is set if the application has neither a MessageID nor an IdempotencyKey function. It saves
	// copying a message for those functions.
	OnlyUUID bool

	changes changes
}

// Record describes a delivery in the form in which the store receives it.
type Record struct {
	Delivery *delivery.Delivery
	// Key has the ID of the message's row, unless [Record.Distinct] must still add a digest.
	Key     inbox.Key
	Topic   string
	Details delivery.Details

	resolver *Resolver
	// distinction is set if different messages can have the ID of Key. It is an ID that a middleware
	// has derived from the message, or a digest of the message's content.
	distinction string
	split       bool // see [Record.AsSplit]
	splitting   bool // see [Record.AssumeSplitting]
}

// Enter returns the record of a delivery before the application's middlewares run.
func (v *Resolver) Enter(msg *message.Message) Record {
	d, consumer := delivery.Ensure(msg), v.Consumer(msg)
	if d.Stored != nil && d.Stored.Key.Consumer != consumer {
		// The inbox stored this message for a different consumer. Its row does not apply to this
		// consumer, so treat the message as if a broker had delivered it.
		d = delivery.New(msg, d.Pipeline)
	}
	r := Record{resolver: v, Delivery: d, Topic: message.SubscribeTopicFromCtx(msg.Context())}
	r.Details.UUID, r.Details.Broker, r.Details.Undecorated = d.Original.UUID, true, d.Undecorated
	stored := d.Stored
	entry := inbox.Key{Consumer: consumer}
	switch {
	case stored == nil:
		var given bool
		if entry, given = inbox.KeyFrom(d, consumer, msg.UUID); !given {
			entry, _ = v.estimate(consumer, msg)
		}
		r.Key = entry
	case hasFixedKey(stored):
		r.Key, r.Details.Origin = stored.Key, stored.Origin
	default:
		stored.RestoreAdded(msg, d.Original.Metadata)
		var complete bool
		entry, complete = v.estimate(consumer, msg)
		r.Key, r.Details.Origin = stored.Key, stored.Origin
		// A key computed here, before the application's middlewares, is only an estimate. Do not
		// let it replace a stored key that an earlier delivery computed after them.
		if !stored.KeyConfirmed && stored.InnerID == "" {
			estimate := retryKey(stored, entry, entry, complete, true)
			r.Key.Tenant, r.Key.IdempotencyKey = estimate.Tenant, estimate.IdempotencyKey
		}
	}
	d.Enter(delivery.Entry{UUID: msg.UUID, Key: entry, ID: r.Key.MessageID})
	return r.storable()
}

// A Probe runs the application's middlewares without the handler. It returns the delivery that
// they passed to the inbox stage, or nil if they failed or cannot be run in this way.
type Probe func() *delivery.Delivery

// Probed returns the record with the identity that probe finds. It returns r if the message does
// not reach the inbox stage.
func (r Record) Probed(probe Probe) Record {
	d := probe()
	if d == nil {
		return r
	}
	key, ok := d.Confirmed()
	if !ok {
		return r
	}
	r.Details.Probed = true
	return r.withParts(key, d.Parts())
}

// Confirmed returns the record with the identity that the inbox stage computed in the latest run.
// If that run failed earlier, the identity is unchanged.
//
// A failed run does not show whether an ID belongs to the whole message or to its first part. Confirmed
// calls probe to find out.
func (r Record) Confirmed(probe Probe) Record {
	key, ok := r.Delivery.Confirmed()
	if !ok {
		return r.unverified()
	}
	r.Details.Probed = r.Delivery.Probed.Load()
	id, seen, known := key.MessageID, r.Delivery.Parts(), r.Parts()
	if len(seen) > len(known) {
		known = seen
	}
	ownID := id == r.Key.MessageID || id == r.Delivery.Entry().Key.MessageID
	if known == nil && (ownID || id == r.Details.InnerID && r.Details.KeyConfirmed) && !r.isSplitting() {
		return r.withParts(key, nil)
	}
	if len(known) < 2 && ValidID(id) {
		known = []string{id}
	}
	d := probe()
	if d == nil {
		return r.withParts(key, known)
	}
	r.Details.Probed = true
	probed, _ := d.Confirmed()
	switch parts := d.Parts(); {
	case parts == nil && (seen != nil || probed.MessageID != id): // the middlewares do not repeat their result
		return r.withParts(key, known)
	case parts != nil && ownID: // the row's ID must not depend on which part has failed
		return r.withParts(probed, parts)
	default:
		return r.withParts(key, parts)
	}
}

// withParts applies a key of the inbox stage. parts is nil if key belongs to the whole message.
func (r Record) withParts(key inbox.Key, parts []string) Record {
	id, details := key.MessageID, &r.Details
	if details.FromAccepted { // the row keeps the identity that Accept gave the message
		details.Parts = cmp.Or(encodeParts(parts...), details.Parts)
		return r
	}
	r.Key.Tenant, r.Key.IdempotencyKey, r.distinction = key.Tenant, key.IdempotencyKey, ""
	details.KeyConfirmed, details.KeyFromMessage, details.InnerID, details.Parts = true, false, "", encodeParts(parts...)
	if ValidID(id) && (id != r.Key.MessageID || details.DeliveredID != "") {
		details.InnerID = id
	}
	switch {
	case id == r.Key.MessageID && parts != nil: // different messages can have the same first part
		details.KeyConfirmed, r.distinction = false, r.contentDigest()
	case id == r.Key.MessageID:
	case parts != nil || !ValidID(id):
		details.KeyConfirmed, r.distinction = false, id
	case r.Delivery.Stored == nil: // a stored message keeps its row
		details.DeliveredID, details.GeneratedID, r.Key.MessageID = r.Key.MessageID, true, id
	}
	return r.storable()
}

// storable clears the tenant and idempotency key if the database cannot store either of them, for
// example because it is too long. The next delivery computes them again.
func (r Record) storable() Record {
	if inbox.TextFault(r.Key.Tenant, inbox.MaxID) != "" || inbox.TextFault(r.Key.IdempotencyKey, inbox.MaxID) != "" {
		r.Key.Tenant, r.Key.IdempotencyKey, r.Details.KeyConfirmed = "", "", false
	}
	return r
}

// WithGeneratedID replaces a missing or invalid ID. Deliveries with the same invalid ID get the
// same replacement.
func (r Record) WithGeneratedID() Record {
	suffix := watermill.NewULID()
	if r.Key.MessageID != "" {
		suffix = digest(r.Key.MessageID)
	}
	r.Key.MessageID = "invalid-" + suffix
	r.Details.UUID, r.Details.GeneratedID, r.Details.KeyConfirmed = cmp.Or(r.Details.UUID, r.Key.MessageID), true, false
	return r
}

// Ambiguous reports whether different messages can have the ID of r.Key.
func (r Record) Ambiguous() bool { return r.distinction != "" }

// Distinct returns r with the ID of the message's row. An ambiguous ID gets a digest.
func (r Record) Distinct() Record {
	if r.Ambiguous() && r.Delivery.Stored == nil && !r.Details.GeneratedID {
		return r.qualified(r.distinction)
	}
	return r
}

// Apart returns the record with which to store the message after the store has returned
// taken, a [delivery.ErrIDTaken], for r.
func (r Record) Apart(taken error) Record {
	r.Details.SecondPayload = errors.Is(taken, delivery.ErrSecondPayload)
	if distinct := r.Distinct(); distinct.Key.MessageID != r.Key.MessageID {
		return distinct
	}
	if !r.Details.KeyConfirmed {
		return r.qualified(r.contentDigest())
	}
	r.Details.InnerID = r.Key.MessageID
	return r.qualified(string(r.Delivery.Original.Payload))
}

func (r Record) qualified(detail string) Record {
	r.Details.DeliveredID, r.Details.GeneratedID = cmp.Or(r.Details.DeliveredID, r.Key.MessageID), true
	r.Key.MessageID, r.Details.IDs = qualify(r.Key.MessageID, detail), delivery.IDsStable // no other message has this ID
	return r
}

// Message returns the key of the message in the row of r, as far as it is known. It has no
// idempotency key unless that key is confirmed.
func (r Record) Message() inbox.Key {
	r = r.Distinct()
	key, details := r.Key, r.Details
	if details.Parts == "" && (details.KeyConfirmed || details.InnerID == "" && !r.resolver.changes.always(key.Consumer)) {
		key.MessageID = OfRow(key.MessageID, details.Origin)
	}
	if !details.KeyConfirmed && key.Claim == nil {
		key.Tenant, key.IdempotencyKey = "", ""
	}
	return key
}

// ForDeadHook returns r with the details by which the store deduplicates the dead hook. A message that
// may be split counts as whole, because the hook could otherwise compensate for a processed message.
func (r Record) ForDeadHook() Record {
	r = r.Distinct()
	row, details, parts := r.Key.MessageID, &r.Details, r.Parts()
	details.RowID, details.MessageID = row, r.Message().MessageID
	details.KeysStable = r.resolver.changes.keysStable(r.Key.Consumer)
	if r.MayBeSplit() {
		details.MessageID = OfRow(row, details.Origin)
	}
	prefix, _ := cutDigest(row)
	ownPart := slices.IndexFunc(parts, func(id string) bool { return inbox.Clean(id, maxPrefix) == prefix })
	switch delivered := r.Delivery.Entry().Key.MessageID; {
	case details.MessageID != row:
		details.FormerID = row
	case details.InnerID == row: // release f43aed7 stored every changed ID with a digest
		details.FormerID = qualify(delivered, row)
	case ownPart >= 0 && parts[ownPart] != row: // the message's other rows have that ID in common
		details.FormerID = parts[ownPart]
	}
	return r
}

// CountedIDs returns the IDs under which earlier failures of a running message can be counted.
// queued is true if a failure moves the message to the retry queue.
func (r Record) CountedIDs(queued bool) []string {
	key, ok := r.Delivery.Confirmed()
	if !ok || r.Delivery.Stored != nil || key.MessageID == r.Key.MessageID {
		return []string{r.Key.MessageID}
	}
	if queued {
		r = r.withParts(key, []string{key.MessageID}).Distinct()
	}
	return []string{key.MessageID, r.Key.MessageID}
}

// Failure returns the argument of the store's Fail method.
func (r Record) Failure(cause error, counted bool) inbox.Failure {
	return inbox.Failure{Consumer: r.Key.Consumer, MessageID: r.Key.MessageID, Topic: r.Topic, Error: cause.Error(), Counted: counted}
}

// Postponed returns the argument of the store's Postpone and Behind methods.
func (r Record) Postponed() inbox.Postponed {
	original := r.Delivery.Original
	return inbox.Postponed{
		Key: r.Key, UUID: r.Details.UUID, Topic: r.Topic, Payload: original.Payload, Metadata: original.Metadata, OrderingKey: r.Details.OrderingKey,
	}
}

// Dead returns the argument of the store's Bury method.
func (r Record) Dead(cause error, attempts int) inbox.Dead {
	return inbox.Dead{
		Consumer: r.Key.Consumer, MessageID: r.Key.MessageID, Tenant: r.Key.Tenant, IdempotencyKey: r.Key.IdempotencyKey, Topic: r.Topic,
		Payload: r.Delivery.Original.Payload, Metadata: r.Delivery.Original.Metadata, Error: cause.Error(), Attempts: attempts,
	}
}
