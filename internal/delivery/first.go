package delivery

import (
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// First identifies the original message of which a delivery is a duplicate. The original is either
// an earlier delivery with the same ID or another message with the same idempotency key.
type First struct {
	// MessageID is the ID of the original. It is empty if the store does not know the ID.
	MessageID string
	// Accepted reports that the original message is stored in the durable inbox but is not
	// processed yet. The inbox will deliver it.
	Accepted bool
	// DeadSeq is the row number of the original's dead letter, if the original is dead and its dead
	// hook has committed. Otherwise it is 0.
	DeadSeq int64
	// Conflict reports that the original has the delivery's ID, but is a different message; see knownid.Judge. The
	// delivery must not run, and must not be dropped either.
	Conflict bool
}

// Firsts collects the original message for each duplicate or conflict that a store detects.
type Firsts struct {
	mu    sync.Mutex // a wrapper may call several stores concurrently
	byKey map[inbox.Key]First
}

// Of returns the original that a store has recorded for key. It returns the zero value if f is nil, or if there is none.
//
// The whole key selects the original, because a batch can hold different messages with one ID.
func (f *Firsts) Of(key inbox.Key) First {
	if f == nil {
		return First{}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byKey[withoutClaim(key)]
}

// Add records that first is the original of the delivery with key. It does nothing if f is nil.
func (f *Firsts) Add(key inbox.Key, first First) {
	if f == nil {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.byKey == nil {
		f.byKey = map[inbox.Key]First{}
	}

	f.byKey[withoutClaim(key)] = first
}
