package erasure

import (
	"context"
	"crypto/sha256"
	"regexp"
	"slices"
)

// This file lets an erasure by tenant find the tenant's data in inbox messages that have no tenant. The tenant of
// an outbox message is not sent to the broker, so a consumer that receives the message often stores it without one.
// Such an inbox message is a "copy", and the outbox message is its "source".
//
// The outbox fills [Sources] before it is erased. The inbox then compares its messages with the source of the same
// ID. It must not mistake another producer's message for a copy, because an erasure cannot be undone.

// Sources holds a tenant's outbox messages by message ID.
type Sources map[string]*Source

// Source describes a tenant's outbox messages with one ID. The ID alone does not identify their
// copies, because other tenants and producers can use it too.
type Source struct {
	// Erased is set if one of these outbox messages is already erased. Its payload is gone, so its copies cannot be
	// verified by comparing payloads.
	Erased bool
	// IDIsShared is set by LoadShared if the outbox also has the ID for a message that is not the tenant's.
	IDIsShared bool

	hasUniqueID bool                                // the ID is a UUID or a ULID
	readShared  func(context.Context) (bool, error) // nil after LoadShared
	contents    []sourceContent                     // of the messages that are not erased
	retained    bool                                // see Retain
}

// uniqueIDPattern matches a UUID or a ULID. Other IDs, such as serial numbers, can repeat across producers.
// A ULID starts with its time, which distinguishes it from a zero-padded number.
var uniqueIDPattern = regexp.MustCompile(`(?i)^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|0[1-9][0-9a-hjkmnp-tv-z]{24})$`)

// NewSource returns a Source for the message ID id, without any messages yet. readShared queries the outbox for the
// value of [Source.IDIsShared]. That costs a query per ID, so it is left to [Source.LoadShared], which the inbox calls
// only for the IDs that it has too.
func NewSource(id string, readShared func(context.Context) (bool, error)) *Source {
	return &Source{hasUniqueID: uniqueIDPattern.MatchString(id), readShared: readShared}
}

// IdentifiesCopy reports whether an inbox message without a tenant can be taken for a copy by its ID alone. Call
// [Source.LoadShared] first.
//
// The inbox asks this for a processed message that has left no payload to compare. It records a copy as erased,
// which matters in a rebuild: an operator makes a consumer forget its processed messages and handle them again, and
// only canceled and erased messages are still skipped. If an unrelated message with the same serial number were
// recorded as erased, the rebuild would wrongly omit it. The ID must therefore be globally unique, and the outbox
// must have it only for this tenant.
func (s *Source) IdentifiesCopy() bool { return !s.IDIsShared && s.hasUniqueID }

// LoadShared queries the outbox and sets IDIsShared, on which Matches and IdentifiesCopy depend. After one success,
// further calls do nothing. s may be nil, which stands for an ID that the tenant's outbox messages lack.
//
// Call LoadShared before the inbox's transaction begins. The query runs in the outbox's unit of work, which need not be
// the inbox's. Within the inbox's transaction, the query could need a second connection while the first is still held.
func (s *Source) LoadShared(ctx context.Context) (err error) {
	if s == nil || s.readShared == nil {
		return nil
	}

	s.IDIsShared, err = s.readShared(ctx)
	if err != nil {
		return err
	}

	s.readShared = nil
	return nil
}

// Retain records that the inbox has spared a copy of the source, because the copy is unfinished or dead. The outbox then
// spares the source too. Without the source's payload, no later erasure could recognize the copy. s may be nil.
func (s *Source) Retain() {
	if s != nil {
		s.retained = true
	}
}

// IsRetained reports whether [Source.Retain] was called. s may be nil.
func (s *Source) IsRetained() bool { return s != nil && s.retained }

// sourceContent is what Matches compares of one outbox message. It holds the payload's hash, so that the tenant's
// payloads need not all stay in memory.
type sourceContent struct {
	topic  string
	digest [sha256.Size]byte
}

// Add records the topic and payload of an outbox message that is not erased, so that Matches recognizes its copies.
func (s *Source) Add(topic string, payload []byte) {
	s.contents = append(s.contents, sourceContent{topic: topic, digest: sha256.Sum256(payload)})
}

// Matches reports whether an inbox message with the source's ID, and the given topic and payload, is a copy. Call
// [Source.LoadShared] first.
//
// The payload must always be equal. The topic normally need not be, because a broker can deliver a message under
// another topic. It must be equal too if an unrelated message could have the same ID and payload: if the payload is
// empty, the ID is shared, or the ID is neither a UUID nor a ULID.
//
// A message that arrived by webhook, or that was accepted without a topic, is stored with its consumer's name as
// the topic. Where topics are compared, such a message therefore matches only if that name equals the outbox topic.
// Otherwise the inbox keeps the message, and lists it as unverified for the operator to check.
func (s *Source) Matches(topic string, payload []byte) bool {
	digest := sha256.Sum256(payload)
	ambiguous := !s.hasUniqueID || s.IDIsShared || len(payload) == 0

	return slices.ContainsFunc(s.contents, func(c sourceContent) bool {
		return c.digest == digest && (!ambiguous || c.topic == topic)
	})
}
