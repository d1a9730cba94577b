// Package knownid decides whether a message with a known ID or idempotency key is a duplicate or a conflict. Every way
// into the inbox and the outbox asks [Judge].
//
// The part same_message of each dialect repeats the rule for the statements that hide or purge a failed row.
package knownid

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Verdict says how a message relates to an earlier one.
type Verdict int

const (
	// Unrelated means that the messages share neither an ID nor an idempotency key.
	Unrelated Verdict = iota
	// Duplicate means that both are one message. It is skipped, or runs in the place of a dead one.
	Duplicate
	// BesideDead means that a different message has the ID of a dead one. It runs, and the dead one stays.
	BesideDead
	// Conflict means that a different message has the ID. It must end in an error or a dead letter.
	Conflict
)

// Earlier is a message that a store knows.
type Earlier struct {
	// Key has a Digest of 0 if the content is unknown. The caller computes a missing digest if it has the unedited payload.
	Key inbox.Key
	// Message has the stored payload, if there is one. Only [Compare] reads it.
	Message *message.Message
	// Dead is set for a dead inbox message, unless its dead hook has committed.
	Dead bool
	// Canceled and Erased are both set for a message that an erasure has canceled.
	Canceled, Erased bool
}

// Judge compares a message with an earlier one of the same consumer or topic. An inherited tenant is compared only
// for a job, so the caller otherwise omits it from later.
//
// If one earlier message has the idempotency key and another has the ID, pass the former.
func Judge(earlier Earlier, later inbox.Key) Verdict {
	first := earlier.Key

	switch {
	case hasSameKey(first, later):
		return Duplicate
	case first.MessageID != later.MessageID:
		return Unrelated
	case earlier.Erased: // a dead letter would store the erased data again
		return Duplicate
	case hasSameContent(first, later) && !hasOtherKeyOrTenant(first, later):
		return Duplicate
	case earlier.Dead:
		return BesideDead
	}

	return Conflict
}

func hasSameKey(a, b inbox.Key) bool {
	return a.IdempotencyKey != "" && a.IdempotencyKey == b.IdempotencyKey && a.Tenant == b.Tenant
}

// hasSameContent also returns true if a digest is unknown.
func hasSameContent(a, b inbox.Key) bool {
	return a.Digest == b.Digest || a.Digest == 0 || b.Digest == 0
}

// hasOtherKeyOrTenant ignores an empty value, because a deployment can add a key or a tenant between two deliveries.
func hasOtherKeyOrTenant(a, b inbox.Key) bool {
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	return differ(a.IdempotencyKey, b.IdempotencyKey) || differ(a.Tenant, b.Tenant)
}
