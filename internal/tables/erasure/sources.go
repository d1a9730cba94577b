package erasure

import (
	"context"
	"crypto/sha256"
	"regexp"
	"slices"
)

// Sources holds a tenant's outbox messages by message ID.
type Sources map[string]*Source

// Source describes a tenant's outbox messages with one ID. The ID alone does not identify their
// copies, because other tenants and producers can use it too.
type Source struct {
	// Erased is set if a message is already erased, so that its copies cannot be verified.
	Erased bool
	// Shared is set by Load if the outbox also has the ID for a message that is not the tenant's.
	Shared bool

	uniqueID   bool                                // the ID is a UUID or a ULID
	readShared func(context.Context) (bool, error) // nil after Load
	contents   []sourceContent                     // of the messages that are not erased
}

// uniqueIDPattern matches a UUID or a ULID. Other IDs, such as serial numbers, can repeat across producers.
// A ULID starts with its time, which distinguishes it from a zero-padded number.
var uniqueIDPattern = regexp.MustCompile(`(?i)^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|0[1-9][0-9a-hjkmnp-tv-z]{24})$`)

// NewSource returns an empty Source. readShared runs only if the inbox has a message with the ID.
func NewSource(id string, readShared func(context.Context) (bool, error)) *Source {
	return &Source{uniqueID: uniqueIDPattern.MatchString(id), readShared: readShared}
}

// IdentifiesCopy reports whether the ID alone shows that a message is a copy of the loaded source. Another
// producer can use the same serial number, and a rebuild must not skip its message.
func (s *Source) IdentifiesCopy() bool { return !s.Shared && s.uniqueID }

// Load sets Shared. Call it before Matches, outside a transaction. s may be nil.
func (s *Source) Load(ctx context.Context) (err error) {
	if s == nil || s.readShared == nil {
		return nil
	}

	s.Shared, err = s.readShared(ctx)
	if err != nil {
		return err
	}

	s.readShared = nil
	return nil
}

type sourceContent struct {
	topic  string
	digest [sha256.Size]byte
}

// Add records a message that is not erased.
func (s *Source) Add(topic string, payload []byte) {
	s.contents = append(s.contents, sourceContent{topic: topic, digest: sha256.Sum256(payload)})
}

// Matches reports whether an inbox message with the source's ID is a copy. A broker can deliver a
// message under another topic, so the topic is compared only if the ID and payload are ambiguous.
// They are ambiguous if the payload is empty, or the ID is shared or is neither a UUID nor a ULID.
// The topic of a webhook's message, or of one accepted without a topic, is its consumer's name.
func (s *Source) Matches(topic string, payload []byte) bool {
	digest := sha256.Sum256(payload)
	ambiguous := !s.uniqueID || s.Shared || len(payload) == 0

	return slices.ContainsFunc(s.contents, func(c sourceContent) bool {
		return c.digest == digest && (!ambiguous || c.topic == topic)
	})
}
