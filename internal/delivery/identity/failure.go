package identity

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file chooses the ID and key of the row that stores a failed message. The receiver of each method is the result
// of [Resolver.Enter], and ctx is the delivery's context before the application's middlewares.

// ForFailure returns the record under the message's confirmed key, or under its provisional key if it has not reached
// the inbox stage. It adds what the retry needs; see [Record.WithOrigin].
func (r Record) ForFailure(ctx context.Context) Record {
	// If the message has reached the inbox stage, the key that was computed there replaces the provisional key.
	if key, ok := r.Delivery.ConfirmedKey(); ok {
		// A middleware that deduplicates may remember this run, and ack the retry without calling the handler. PassedOn
		// keeps that ack from counting as a success.
		r.Details.PassedOn = r.Delivery.Verdict().PassedOn
		if key != r.Key || !r.Details.KeyConfirmed {
			r = r.WithKey(key)
		}
	}

	return r.WithOrigin(ctx)
}

// ForChangedID returns the record of a message whose ID a middleware has changed.
//
// Such a middleware often exists because the delivered IDs do not tell messages apart. A broker's message therefore
// gets a row for its payload and metadata, which no other message with its ID replaces or hides.
func (r Record) ForChangedID(ctx context.Context) Record {
	r = r.ForFailure(ctx)
	if r.KeepsRow() {
		r.Key.Digest = r.Delivery.Stored.Key.Digest
		return r
	}

	// The ID under which the message will run is not known yet.
	r.Key.Digest = 0

	// The key is provisional even if an earlier run has confirmed one, because that run had another ID.
	r.Details.KeyConfirmed = false

	switch id := r.Key.MessageID; {
	case ValidID(id):
		return r.WithDigest(r.ContentDigest())
	case id != "":
		r.Key.MessageID = id + r.ContentDigest() // the generated ID is a digest of this
		return r.WithGeneratedID()
	case r.Details.UUID == "":
		// The UUID stays empty. Code that fills in a missing UUID would leave a generated one in place, and the replay
		// would then be no duplicate of the message's other deliveries.
		r = r.WithGeneratedID()
		r.Details.UUID = ""
	}

	return r
}

// KeepsRow reports whether [Record.ForChangedID] leaves a stored message in its row. A broker's message that has never
// reached the inbox stage moves out of the row with its delivered ID, which the next message with that ID would replace.
func (r Record) KeepsRow() bool {
	s := r.Delivery.Stored
	if s == nil {
		return false
	}

	return HasFixedKey(s) || s.GeneratedID || s.KeyConfirmed || s.InnerID != "" || s.Edited
}

// UnderMessageID moves the dead letter of a stored message to a row "ID#DIGEST" of the ID under which the message is
// deduplicated, unless its row already has that ID or that form. The stores look only there for a compensated message.
// r is the result of [Record.ForDeadHook]. Storing the returned record also deletes the former row.
func (r Record) UnderMessageID() (_ Record, moved bool) {
	id := r.Details.MessageID
	row := r.Key.MessageID

	from, to := CopyRange(id)
	isSeparateRowOfID := from <= row && row < to && MessageIDOfRow(row, r.Details.Origin) == id
	if row == id || isSeparateRowOfID || !r.isRetryInItsRow() {
		return r, false
	}

	// Another message can have the row of id. The digest gives this one a row that no other message shares.
	r.Key.MessageID = appendDigest(id, row+r.ContentDigest())
	r.Details.GeneratedID = true
	r.Details.DeliveredID = id
	if r.Details.InnerID != "" {
		r.Details.InnerID = id
	}

	// FormerID still names the former row, under which the hook may have committed before a replay.
	r.Details.MovedFrom = row

	return r, true
}

// ForPartlyProcessed returns the record of a message of which only a part has committed. Its processed ID would hide a
// dead row with that ID, so it gets a "reused-" row, which an operator can replay only by its number.
func (r Record) ForPartlyProcessed() Record {
	key, isConfirmed := r.Delivery.ConfirmedKey()
	if !isConfirmed {
		// The row can have the ID of a part, but Find and Erase must reach the message by the ID that its producer knows.
		key = r.DeliveredKey()
		key.Tenant = r.Key.Tenant
	}

	// The idempotency key is processed too, and would make the replay a duplicate.
	key = inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID, Tenant: key.Tenant, Digest: key.Digest}
	r = r.asReusedRowOf(key)

	// The middleware may have told messages apart by their metadata alone, and one must not replace the other.
	r.Key.MessageID = reusedIDWith(key, r.ContentDigest())
	return r
}

// failureAfterCommit is the source of the digest in the rows of [Record.ForFailureAfterCommit]. Stored row IDs contain
// that digest, so the text must not change.
const failureAfterCommit = "a middleware failed after the commit"

// ForFailureAfterCommit returns the record of a message that is processed under id, but whose middleware has failed.
//
// The processed ID would hide a dead row with that ID, so the row gets the ID "ID#DIGEST". Such a row keeps the inbox
// row of id from being purged, so that its replay always skips the handler.
func (r Record) ForFailureAfterCommit(ctx context.Context, id string) Record {
	r = r.ForFailure(ctx)
	details := &r.Details

	// An accepted message is stored like a broker's, because only the retry queue delivers a message that is processed.
	// The subscriber decorators have not changed the stored message.
	if !details.Broker {
		details.Broker = true
		details.Undecorated = true
		details.Intake = nil
	}

	// TransportID makes the replay use InnerID, whatever the application's MessageID function returns then.
	details.GeneratedID = true
	details.DeliveredID = id
	details.InnerID = id
	details.TransportID = true

	// The row has no idempotency key, which is processed too and would prevent the replay. It has no ordering key
	// either, because later messages need not wait for a processed one.
	r.Key = inbox.Key{Consumer: r.Key.Consumer, MessageID: appendDigest(id, failureAfterCommit), Tenant: r.Key.Tenant}
	details.KeyConfirmed = true
	details.OrderingKey = ""

	return r
}

// IDOfFailureAfterCommit reports whether s is a row of [Record.ForFailureAfterCommit], and returns the ID of its message.
// s may be nil.
func IDOfFailureAfterCommit(s *delivery.Stored) (id string, ok bool) {
	if s == nil || s.InnerID == "" {
		return "", false
	}
	return s.InnerID, s.Key.MessageID == appendDigest(s.InnerID, failureAfterCommit)
}
