package knownid

import (
	"maps"
	"sync"
)

// Sent records the messages that one run of a handler, or one transaction, has published. It stores two hashes per
// message: one of its destination and ID, and one of the details that a [Digest] does not cover. The zero value is
// empty, and all methods are safe for concurrent use.
type Sent struct {
	mu sync.Mutex

	// Most runs publish at most one message, which then needs no map.
	firstID      uint64
	firstDetails int64
	others       map[uint64]int64
}

// Add records a message, and returns the details that are then recorded for its ID. Those are the earlier message's,
// unless replace is set. details must not be 0.
func (s *Sent) Add(id uint64, details int64, replace bool) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.firstDetails == 0 || s.firstID == id {
		if s.firstDetails == 0 || replace {
			s.firstID = id
			s.firstDetails = details
		}
		return s.firstDetails
	}

	if s.others == nil {
		s.others = map[uint64]int64{}
	}
	if s.others[id] == 0 || replace {
		s.others[id] = details
	}
	return s.others[id]
}

// Has reports whether a message with the ID is recorded.
func (s *Sent) Has(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	isFirst := s.firstDetails != 0 && s.firstID == id
	return isFirst || s.others[id] != 0
}

// Checkpoint returns a function that forgets the messages that are added after this call.
func (s *Sent) Checkpoint() (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	firstID := s.firstID
	firstDetails := s.firstDetails
	others := maps.Clone(s.others)

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()

		s.firstID = firstID
		s.firstDetails = firstDetails
		s.others = maps.Clone(others)
	}
}

// Reset forgets all messages.
func (s *Sent) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.firstDetails = 0
	s.others = nil
}
