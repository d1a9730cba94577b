package identity

import (
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file compares a delivery with the stored message that has its ID. Each of the two is called a copy, although
// they may turn out to be different messages: a producer can reuse an ID. The stores use the comparison to decide
// whether the two share a row.

// Copy is a message in a retrying or dead row, or a delivery that is about to be stored.
type Copy struct {
	rowformat.Origin
	Key     inbox.Key
	Message *message.Message // nil if only the key is known
	Failed  bool             // a delivery of this copy has failed
	Dead    bool
	// ProtectOtherPayload is set for a delivery that must not replace the retry of a different message.
	ProtectOtherPayload bool
}

// KeyWithDigest returns the key of c. If that lacks a digest, it computes one, unless the original content is unknown.
func (c Copy) KeyWithDigest() inbox.Key {
	key := c.Key
	if key.Digest == 0 && c.hasOriginalContent() {
		key.Digest = c.digestUnder(MessageIDOfRow(key.MessageID, c.Origin))
	}
	return key
}

func (c Copy) hasOriginalContent() bool { return c.Message != nil && !c.Edited }

func (c Copy) digestUnder(id string) int64 {
	return knownid.Digest(id, c.Message.Payload, c.Message.Metadata)
}

// HasFinalKey reports whether the tenant and idempotency key of c are more than estimates.
func (c Copy) HasFinalKey() bool { return !c.Broker || c.KeyConfirmed }

// Judge applies [knownid.Judge] to two copies that compete for one row.
func Judge(stored, delivered Copy) knownid.Verdict {
	earlier := knownid.Earlier{Key: stored.KeyWithDigest(), Dead: stored.Dead}
	later := delivered.KeyWithDigest()
	later.MessageID = earlier.Key.MessageID

	// A digest also depends on the ID, which a deployment can derive differently. The content is more reliable.
	hasBothContents := stored.hasOriginalContent() && delivered.hasOriginalContent()
	if hasBothContents && earlier.Key.Digest != later.Digest {
		earlier.Key.Digest = stored.digestUnder(later.MessageID)
		later.Digest = delivered.digestUnder(later.MessageID)
	}

	verdict := knownid.Judge(earlier, later)
	if verdict == knownid.Duplicate || !onlyMiddlewaresCanHaveChangedKey(stored, delivered) {
		return verdict
	}

	later.Tenant = ""
	later.IdempotencyKey = ""
	return knownid.Judge(earlier, later)
}

// onlyMiddlewaresCanHaveChangedKey reports whether one copy has its key from before the middlewares and the other from
// after them, and nothing else can explain different keys.
func onlyMiddlewaresCanHaveChangedKey(stored, delivered Copy) bool {
	if stored.RecomputeKey || stored.HasFinalKey() == delivered.HasFinalKey() {
		return false
	}

	dependsOnContext := stored.TransportTenant || stored.TransportKey
	return !dependsOnContext && stored.Message != nil && delivered.Message != nil && sameMetadata(stored, delivered)
}

// Verdict tells the store what to do with a delivery whose ID already has a row.
type Verdict int

const (
	// ReplaceRow overwrites the row, because the producer may have corrected the message.
	ReplaceRow Verdict = iota
	// LeaveRow leaves the row unchanged. The delivery is a duplicate of a message that has not run yet.
	LeaveRow
	// SeparateRow requires a separate row; see [Record.InSeparateRow].
	SeparateRow
)

// Compare decides what the store does with a delivery that has the ID of a stored message.
func Compare(stored, delivered Copy) Verdict {
	if IsSecondPayload(stored, delivered) {
		return SeparateRow
	}

	if !stored.Broker || stored.Edited {
		// The rules below need a broker's unedited message. Here ReplaceRow merely says that no separate row is needed:
		// the store applies its own rule, which keeps an operator's edit from being overwritten.
		return ReplaceRow
	}

	switch {
	case mayBeDifferentMessages(stored, delivered) && !sameContentAndMetadata(stored, delivered):
		return SeparateRow
	case stored.Failed || delivered.Failed:
		// The copies are one message, and it has failed. The newer copy wins, because it may be a correction.
		return ReplaceRow
	case Judge(stored, delivered) != knownid.Duplicate:
		// Neither copy has run. The stored one must run first, so it cannot be replaced. The delivered one cannot be
		// dropped either, because it is needed if the stored one fails.
		return SeparateRow
	case stored.KeyConfirmed || hasEqualKey(stored, delivered):
		// The delivery is a duplicate, and has no better key to offer.
		return LeaveRow
	}

	// The keys differ, and the stored one was computed before the middlewares, so the delivery may have the real key.
	return ReplaceRow
}

func hasEqualKey(a, b Copy) bool {
	return a.Key.Tenant == b.Key.Tenant && a.Key.IdempotencyKey == b.Key.IdempotencyKey
}

// IsSecondPayload reports whether delivered is a different message with the ID of stored, and must not replace it. A
// handler that accepts message_id_reused treats a conflict as a duplicate, so it can replace a retry.
func IsSecondPayload(stored, delivered Copy) bool {
	verdict := Judge(stored, delivered)
	return verdict == knownid.BesideDead || (verdict == knownid.Conflict && delivered.ProtectOtherPayload)
}

// MayBeRedundantRow reports whether a stored message has a separate row although it has never reached the inbox stage.
// It got that row only because it might differ from another waiting message with its ID. It may still be a
// mere copy of that message, which [IsCopyOf] decides once it has passed the middlewares.
//
// GeneratedID and DeliveredID show that the row is a separate one. InnerID or Parts would show that it is deduplicated
// under other IDs. A message that an operator has edited never counts as a copy.
func MayBeRedundantRow(s *delivery.Stored) bool {
	return s.GeneratedID && s.DeliveredID != "" && s.InnerID == "" && s.Parts == "" && !s.Edited
}

// IsCopyOf reports whether d is the same message as stored. d delivers a row that satisfies [MayBeRedundantRow], and
// has reached the inbox stage with the ID of stored. The caller then drops d, so that the copy does not give the
// message further attempts.
//
// The identity of stored must be final too: either Accept has stored it, or it has reached the inbox stage without a
// change of its ID. When the row of d was created, a broker's message in stored had no final identity yet. A final
// identity therefore also shows that stored has run since. stored.Message is nil if there is no such row.
func IsCopyOf(d *delivery.Delivery, stored Copy) bool {
	identityIsFinal := !stored.Broker || (stored.KeyConfirmed && stored.InnerID == "")
	if stored.Message == nil || !identityIsFinal {
		return false
	}

	return sameMessage(d, stored)
}

// mayBeDifferentMessages reports whether two copies with one ID may be different messages.
func mayBeDifferentMessages(stored, delivered Copy) bool {
	// A row with a generated ID of the form "ID#DIGEST" already belongs to one particular message.
	if _, hasDigest := CutDigest(stored.Key.MessageID); hasDigest && stored.GeneratedID {
		return false
	}

	// The stored message is deduplicated under another ID than that of its row.
	if stored.InnerID != "" {
		return stored.InnerID != MessageIDOfRow(delivered.Key.MessageID, delivered.Origin)
	}

	if stored.KeyConfirmed || delivered.KeyConfirmed { // that copy has reached the inbox stage with its ID
		return false
	}

	// A middleware may still change their IDs, and each must then become a dead letter. After a failure, only another
	// payload keeps the copies apart, so that a duplicate with new trace headers does not get further attempts.
	bothOnlyWait := !stored.Failed && !delivered.Failed
	return bothOnlyWait || !sameContent(stored, delivered)
}

// Unchanged reports whether delivered is the stored message as it was first received. The store can then ack the
// delivery and rely on the row.
func Unchanged(stored, delivered Copy) bool {
	if Judge(stored, delivered) != knownid.Duplicate {
		return false
	}
	if stored.Edited { // no delivery replaces an edit
		return true
	}

	// A duplicate by its idempotency key can have other content, which may be a correction.
	if !sameContent(stored, delivered) {
		return false
	}

	// If the IDs may differ, only equal metadata shows that the copies are one message.
	return !mayBeDifferentMessages(stored, delivered) || sameMetadata(stored, delivered)
}

// sameContent is [Judge] without tenants and idempotency keys.
func sameContent(a, b Copy) bool {
	b.Key.Tenant = ""
	b.Key.IdempotencyKey = ""
	return Judge(a, b) == knownid.Duplicate
}

func sameContentAndMetadata(a, b Copy) bool { return sameContent(a, b) && sameMetadata(a, b) }

// sameMetadata ignores the metadata that a redelivery changes.
func sameMetadata(a, b Copy) bool {
	return maps.Equal(broker.StableMetadata(a.Message.Metadata), broker.StableMetadata(b.Message.Metadata))
}
