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
	mu     sync.Mutex
	queues KeyQueues[chan struct{}] // only the first channel of a lane is closed
}

// Join adds a message to the end of its key's lane. turn is closed when all earlier messages have
// left the lane. The caller must call leave exactly once, and may do so before its turn. A message
// with an empty key does not wait.
func (l *Lanes) Join(key string) (turn <-chan struct{}, leave func()) {
	own := make(chan struct{})
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues.Push(key, own) {
		close(own)
	}
	return own, func() { l.leave(key, own) }
}

func (l *Lanes) leave(key string, own chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if next, ok := l.queues.Remove(key, own); ok {
		close(next)
	}
}
