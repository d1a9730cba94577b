package broker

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

// KeyLocks is [KeyQueues] for messages that each wait in a goroutine. A key's queue is called its lane.
// The zero value is ready to use, and is safe for concurrent use.
//
// A message with [UnknownKey] may belong to any lane, so it must run alone. It waits in the list deferred until all
// queues are empty. Later messages wait in that list too, until the message with UnknownKey has left.
type KeyLocks struct {
	mu            sync.Mutex
	queues        KeyQueues[chan struct{}] // each value is a message's turn from Join; nil if the message never waited
	queued        int                      // the number of elements in queues
	hasUnknownKey bool                     // the only element has UnknownKey; meaningless while queued is 0
	deferred      []*keyLockEntry          // not yet in queues, because of UnknownKey
}

type keyLockEntry struct {
	key  string
	turn KeyEntry[chan struct{}]
}

// Join adds a message to the end of its key's lane. turn is closed when all earlier messages have
// left the lane. The caller must call leave exactly once, and may do so before its turn. A message
// with an empty key does not wait. A message with [UnknownKey] is in every lane.
func (l *KeyLocks) Join(key string) (turn <-chan struct{}, leave func()) {
	if key == "" {
		return immediateTurn, func() {}
	}

	e := &keyLockEntry{key: key}
	leave = func() { l.leave(e) }

	l.mu.Lock()
	defer l.mu.Unlock()

	// Once a message is deferred, later ones are deferred too, so that they do not overtake it.
	mustDefer := len(l.deferred) > 0 || !l.canEnqueue(key)
	if mustDefer {
		l.deferred = append(l.deferred, e)
	} else if first := l.enqueue(e); first {
		return immediateTurn, leave
	}

	// The message must wait. The lock is still held, so leave cannot try to close the channel before it exists.
	e.turn.Value = make(chan struct{})
	return e.turn.Value, leave
}

// immediateTurn is the turn of a message that is first in its lane.
var immediateTurn = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// canEnqueue returns false if a message with UnknownKey would share the queues with another message.
func (l *KeyLocks) canEnqueue(key string) bool {
	if l.queued == 0 {
		return true
	}
	return !l.hasUnknownKey && key != UnknownKey
}

// enqueue adds e to its queue, and reports whether it is first. l.mu must be held, and canEnqueue must have accepted
// e's key.
func (l *KeyLocks) enqueue(e *keyLockEntry) (first bool) {
	l.hasUnknownKey = e.key == UnknownKey
	l.queued++
	return l.queues.Push(e.key, &e.turn)
}

// leave removes e, and gives their turn to the messages that have waited only for it.
func (l *KeyLocks) leave(e *keyLockEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if i := slices.Index(l.deferred, e); i >= 0 {
		l.deferred = slices.Delete(l.deferred, i, i+1)
	} else {
		l.queued--
		if next, ok := l.queues.Remove(&e.turn); ok {
			close(next)
		}
	}

	// Deferred messages enter their queues in the order of their arrival.
	for len(l.deferred) > 0 && l.canEnqueue(l.deferred[0].key) {
		next := l.deferred[0]
		l.deferred = l.deferred[1:]

		if first := l.enqueue(next); first {
			close(next.turn.Value)
		}
	}
}
