package identity

import (
	"cmp"
	"net/url"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Earlier releases let a middleware split a message into parts, each of which committed under its own ID. This file
// reads the rows in which they have stored such messages.

// PartsOf returns the IDs in [rowformat.Origin.Parts].
func PartsOf(origin rowformat.Origin) []string {
	parts, _ := url.ParseQuery(origin.Parts) // malformed entries are left out
	return parts["id"]
}

// PossibleParts returns the IDs under which a part of the stored message may have committed. It returns nil for a
// message that was not split.
func (r *Record) PossibleParts() []string {
	stored := r.Delivery.Stored
	if stored.Parts != "" {
		return PartsOf(stored.Origin)
	}

	// Row format 2 has neither Parts nor DeliveredID, and never confirms the key of a changed ID. An edit also leaves
	// a key unconfirmed, in any format.
	isFormat2 := stored.InnerID != "" && stored.DeliveredID == "" && !stored.KeyConfirmed && !stored.Edited
	if !isFormat2 {
		return nil
	}

	// There, InnerID is the first ID that a middleware has changed. It can be that of the whole message or of a part,
	// and an earlier part can have had the delivered ID.
	delivered := r.DeliveredKey().MessageID
	if stored.InnerID == delivered {
		return nil
	}
	return []string{delivered, stored.InnerID}
}

// DeliveredKey returns the consumer and the ID with which the message in the row of r has arrived.
func (r Record) DeliveredKey() inbox.Key {
	withoutInnerID := r.Details.Origin
	withoutInnerID.InnerID = ""

	id := cmp.Or(r.Details.DeliveredID, MessageIDOfRow(r.Key.MessageID, withoutInnerID))
	return inbox.Key{Consumer: r.Key.Consumer, MessageID: id}
}

// ForgetParts makes a stored message, of which no part has committed, run as a whole. It removes the ID and the
// idempotency key of its parts from r and from the delivery, so that both are computed for the whole message.
func (r *Record) ForgetParts() {
	stored := r.Delivery.Stored
	if stored.Parts == "" {
		return
	}

	stored.Parts = ""
	stored.InnerID = ""
	r.Details.Parts = ""
	r.Details.InnerID = ""

	if !stored.TransportKey { // a retry could not compute that key again
		stored.Key.IdempotencyKey = ""
		r.Key.IdempotencyKey = ""
	}
}
