package transport

import (
	"slices"
	"sync"
)

// Lanes lets the messages of each ordering key take turns. It has one FIFO queue, called a lane, for
// each key in use. The zero value is ready to use, and Lanes is safe for concurrent use.
type Lanes struct {
	mu    sync.Mutex
	byKey map[string][]chan struct{} // only the first channel of a lane is closed
}

// Join adds a message to the end of its key's lane. turn is closed when all earlier messages have
// left the lane. The caller must call leave exactly once, and may do so before its turn. A message
// with an empty key does not wait.
func (l *Lanes) Join(key string) (turn <-chan struct{}, leave func()) {
	own := make(chan struct{})
	if key == "" {
		close(own)
		return own, func() {}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byKey == nil {
		l.byKey = map[string][]chan struct{}{}
	}
	if len(l.byKey[key]) == 0 {
		close(own)
	}
	l.byKey[key] = append(l.byKey[key], own)
	return own, func() { l.leave(key, own) }
}

func (l *Lanes) leave(key string, own chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lane := l.byKey[key]
	i := slices.Index(lane, own)
	if lane = slices.Delete(lane, i, i+1); len(lane) == 0 {
		delete(l.byKey, key)
		return
	}
	l.byKey[key] = lane
	if i == 0 {
		close(lane[0])
	}
}
