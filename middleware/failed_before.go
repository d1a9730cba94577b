package middleware

import "sync"

// failedBefore is the set of IDs of messages that failed, or whose context was canceled, while they
// were handled separately. These messages keep getting separate transactions until they stop
// failing, so that they do not roll back other messages again.
type failedBefore struct {
	mu    sync.Mutex
	ids   map[string]uint64 // insertion order, for evicting the oldest ID
	added uint64
}

// maxFailedBefore limits the number of IDs in failedBefore. A message whose ID is evicted can share
// a transaction again, and may roll it back once more.
const maxFailedBefore = 1000

func (f *failedBefore) has(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, found := f.ids[id]
	return found
}

func (f *failedBefore) note(id string, failed bool) {
	if id == "" {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !failed {
		delete(f.ids, id)
		return
	}
	if f.ids == nil {
		f.ids = map[string]uint64{}
	}
	f.added++
	if f.ids[id] = f.added; len(f.ids) > maxFailedBefore {
		oldest, first := id, f.added
		for other, added := range f.ids {
			if added < first {
				oldest, first = other, added
			}
		}
		delete(f.ids, oldest)
	}
}
