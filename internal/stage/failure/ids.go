package failure

import (
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
)

// IDs is the set of IDs of messages that failed, or whose context was canceled, while they
// were handled separately. These messages keep getting separate transactions until they stop
// failing, so that they do not roll back other messages again.
//
// The set is limited in size. A message whose ID is evicted can share a transaction again, and may
// roll it back once more.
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
