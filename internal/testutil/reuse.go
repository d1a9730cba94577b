package testutil

import (
	"sync"
	"testing"
)

// Reuse lends databases to the subtests of a suite, because emptying tables costs far less than
// creating them. The zero value is ready to use.
type Reuse[T any] struct {
	mu   sync.Mutex
	idle []T
}

// Take returns an idle database after passing it to reset, or else a new one from create. The
// database becomes idle when t ends, unless t has failed and may have left it damaged.
func (r *Reuse[T]) Take(t testing.TB, create func() T, reset func(T)) T {
	db, found := r.pop()
	if found {
		reset(db)
	} else {
		db = create()
	}

	t.Cleanup(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !t.Failed() {
			r.idle = append(r.idle, db)
		}
	})

	return db
}

func (r *Reuse[T]) pop() (db T, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.idle) == 0 {
		return db, false
	}
	db = r.idle[0]
	r.idle = r.idle[1:]
	return db, true
}
