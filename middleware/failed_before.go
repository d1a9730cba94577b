package middleware

import "github.com/watermill-inbox/watermill-inbox/internal/bounded"

// failedBefore is the set of IDs of messages that failed, or whose context was canceled, while they
// were handled separately. These messages keep getting separate transactions until they stop
// failing, so that they do not roll back other messages again.
//
// A message whose ID is evicted can share a transaction again, and may roll it back once more.
type failedBefore struct{ ids bounded.Map[string, bool] }

func (f *failedBefore) has(id string) bool {
	_, found := f.ids.Get(id)
	return found
}

func (f *failedBefore) note(id string, failed bool) {
	if failed && id != "" {
		f.ids.Set(id, true)
	} else {
		f.ids.Delete(id)
	}
}
