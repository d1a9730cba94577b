package erasure

import (
	"crypto/sha256"
	"slices"
)

// Sources holds a tenant's outbox messages by message ID.
type Sources map[string]*Source

// Source describes a tenant's outbox messages with one ID. The ID alone does not identify their
// copies, because other tenants and producers can use it too.
type Source struct {
	// Shared is set if the outbox also has the ID for a message that is not the tenant's.
	Shared   bool
	contents []content
}

type content struct {
	topic  string
	digest [sha256.Size]byte
}

// Add records a message that is not erased.
func (s *Source) Add(topic string, payload []byte) {
	s.contents = append(s.contents, content{topic, sha256.Sum256(payload)})
}

// Matches reports whether an inbox message with the source's ID is a copy. A broker can deliver a
// message under another topic, so the topic is compared only if the ID and payload are ambiguous.
func (s *Source) Matches(topic string, payload []byte) bool {
	digest, ambiguous := sha256.Sum256(payload), s.Shared || len(payload) == 0
	return slices.ContainsFunc(s.contents, func(c content) bool { return c.digest == digest && (!ambiguous || c.topic == topic) })
}
