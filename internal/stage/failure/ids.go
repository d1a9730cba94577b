package failure

import (
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
)

// IDs is a set of the IDs of messages whose latest run has failed, for a stage that treats such a message
// differently until it succeeds.
//
// The set is limited in size, so any ID can be missing.
type IDs struct{ ids bounded.Map[string, bool] }

// Has reports whether id is in the set.
func (f *IDs) Has(id string) bool {
	_, found := f.ids.Get(id)
	return found
}

// Update adds id to the set if its message has failed, and removes it otherwise.
func (f *IDs) Update(id string, failed bool) {
	// An empty ID identifies no message, so it is never added.
	if failed && id != "" {
		f.ids.Set(id, true)
	} else {
		f.ids.Delete(id)
	}
}
