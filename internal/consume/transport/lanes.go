package transport

import (
	"slices"
	"sync"
)

// This file has the in-memory queues that let messages run concurrently, but only one at a time for each ordering key.

// KeyQueues has one FIFO queue for each ordering key in use. Only the first element of a queue may run. Elements with
// an empty key are not queued. The zero value is ready to use. It is not safe for concurrent use.
type KeyQueues[T any] struct {
	byKey map[string]*KeyEntry[T] // the last entry of each queue
}

// KeyEntry is an element of [KeyQueues]. The caller provides it, so that queuing does not allocate.
type KeyEntry[T any] struct {
	Value T

	key        string // empty unless the entry is queued
	prev, next *KeyEntry[T]
}

// Push appends e to the queue of key, and reports whether e may run.
func (q *KeyQueues[T]) Push(key string, e *KeyEntry[T]) (first bool) {
	if key == "" {
		return true
	}
	if q.byKey == nil {
		q.byKey = map[string]*KeyEntry[T]{}
	}

	e.key = key
	e.prev = q.byKey[key]
	if e.prev != nil {
		e.prev.next = e
	}

	q.byKey[key] = e
	return e.prev == nil
}

// Remove removes e from its queue, if it is queued. It returns the element that may run as a result, if any.
func (q *KeyQueues[T]) Remove(e *KeyEntry[T]) (next T, ok bool) {
	switch {
	case e.key == "": // not queued
	case e.prev == nil && e.next == nil: // the only entry
		delete(q.byKey, e.key)
	case e.prev == nil: // the first entry
		e.next.prev = nil
		next = e.next.Value
		ok = true
	case e.next == nil: // the last entry
		e.prev.next = nil
		q.byKey[e.key] = e.prev
	default:
		e.prev.next = e.next
		e.next.prev = e.prev
	}

	e.key = ""
	e.prev = nil
	e.next = nil
	return next, ok
}

// Lanes is [KeyQueues] for messages that each wait in a goroutine. A key's queue is called its lane.
// The zero value is ready to use, and Lanes is safe for concurrent use.
//
// A message with [UnknownKey] may belong to any lane, so it must run alone. It waits in the list held until all queues
// are empty. Later messages wait in that list too, until it has left.
type Lanes struct {
	mu            sync.Mutex
	queues        KeyQueues[chan struct{}] // each value is a message's turn from Join; nil if the message never waited
	queued        int                      // the number of elements in queues
	hasUnknownKey bool                     // the only element has UnknownKey; meaningless while queued is 0
	held          []*laneEntry             // not yet in queues, because of UnknownKey
}

// laneEntry is a message in [Lanes].
type laneEntry struct {
	key  string
	turn KeyEntry[chan struct{}]
}

// Join adds a message to the end of its key's lane. turn is closed when all earlier messages have
// left the lane. The caller must call leave exactly once, and may do so before its turn. A message
// with an empty key does not wait. A message with [UnknownKey] is in every lane.
func (l *Lanes) Join(key string) (turn <-chan struct{}, leave func()) {
	if key == "" {
		return noWait, func() {}
	}

	e := &laneEntry{key: key}
	leave = func() { l.leave(e) }

	l.mu.Lock()
	defer l.mu.Unlock()

	// A message with UnknownKey must run alone. Once a message is held for that reason, later ones queue behind it.
	mustHold := len(l.held) > 0 || !l.admits(key)
	if mustHold {
		l.held = append(l.held, e)
	} else if first := l.enter(e); first {
		return noWait, leave
	}

	// The message must wait. The lock is still held, so leave cannot try to close the channel before it exists.
	e.turn.Value = make(chan struct{})
	return e.turn.Value, leave
}

// noWait is the turn of a message that is first in its lane.
var noWait = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// admits returns false if a message with UnknownKey would share the queues with another message.
func (l *Lanes) admits(key string) bool {
	if l.queued == 0 {
		return true
	}
	return !l.hasUnknownKey && key != UnknownKey
}

// enter adds e to its queue, and reports whether it is first. l.mu must be held, and admits must have accepted e's key.
func (l *Lanes) enter(e *laneEntry) (first bool) {
	l.hasUnknownKey = e.key == UnknownKey
	l.queued++
	return l.queues.Push(e.key, &e.turn)
}

// leave removes e, and gives their turn to the messages that have waited only for it.
func (l *Lanes) leave(e *laneEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if i := slices.Index(l.held, e); i >= 0 {
		l.held = slices.Delete(l.held, i, i+1)
	} else {
		l.queued--
		if next, ok := l.queues.Remove(&e.turn); ok {
			close(next)
		}
	}

	// Held messages enter their queues in the order of their arrival.
	for len(l.held) > 0 && l.admits(l.held[0].key) {
		next := l.held[0]
		l.held = l.held[1:]

		if first := l.enter(next); first {
			close(next.turn.Value)
		}
	}
}
