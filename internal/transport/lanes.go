package transport

import (
	"slices"
	"sync"
)

// KeyQueues has one FIFO queue for each ordering key in use. Only the first element of a queue may
// run. Elements with an empty key are not queued. The zero value is ready to use.
type KeyQueues[T comparable] struct{ byKey map[string][]T }

// Push appends v to its key's queue, and reports whether v may run.
func (q *KeyQueues[T]) Push(key string, v T) (first bool) {
	if key == "" {
		return true
	}
	if q.byKey == nil {
		q.byKey = map[string][]T{}
	}
	queue := append(q.byKey[key], v)
	q.byKey[key] = queue
	return len(queue) == 1
}

// Remove removes v from its key's queue. It returns the element that may run as a result, if any.
func (q *KeyQueues[T]) Remove(key string, v T) (next T, ok bool) {
	queue := q.byKey[key]
	switch i := slices.Index(queue, v); {
	case i > 0:
		q.byKey[key] = slices.Delete(queue, i, i+1)
	case i == 0 && len(queue) == 1:
		delete(q.byKey, key)
	case i == 0:
		clear(queue[:1])
		q.byKey[key] = queue[1:]
		return queue[1], true
	}
	return next, false
}

// Lanes is [KeyQueues] for messages that each wait in a goroutine. A key's queue is called its lane.
// The zero value is ready to use, and Lanes is safe for concurrent use.
type Lanes struct {
	mu      sync.Mutex
	queues  KeyQueues[chan struct{}] // only the first channel of a lane is closed
	queued  int                      // the number of elements in queues
	unknown bool                     // the only element has UnknownKey
	held    []laneEntry              // not yet in queues, because of UnknownKey
}

type laneEntry struct {
	key  string
	turn chan struct{}
}

// Join adds a message to the end of its key's lane. turn is closed when all earlier messages have
// left the lane. The caller must call leave exactly once, and may do so before its turn. A message
// with an empty key does not wait. A message with [UnknownKey] is in every lane.
func (l *Lanes) Join(key string) (turn <-chan struct{}, leave func()) {
	e := laneEntry{key, make(chan struct{})}
	if key == "" {
		close(e.turn)
		return e.turn, func() {}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.held) > 0 || !l.enter(e) {
		l.held = append(l.held, e)
	}
	return e.turn, func() { l.leave(e) }
}

// enter adds e to its queue, unless a message with UnknownKey would share the queues with another message.
func (l *Lanes) enter(e laneEntry) bool {
	if l.queued > 0 && (l.unknown || e.key == UnknownKey) {
		return false
	}
	l.queued, l.unknown = l.queued+1, e.key == UnknownKey
	if l.queues.Push(e.key, e.turn) {
		close(e.turn)
	}
	return true
}

func (l *Lanes) leave(e laneEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.held, e); i >= 0 {
		l.held = slices.Delete(l.held, i, i+1)
	} else {
		l.queued--
		if next, ok := l.queues.Remove(e.key, e.turn); ok {
			close(next)
		}
	}
	for len(l.held) > 0 && l.enter(l.held[0]) {
		l.held = l.held[1:]
	}
}
