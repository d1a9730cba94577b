package ambient

import (
	"context"
	"database/sql"
	"math"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/txmark"
)

// limit applies SetMaxOpenConns of an ambient database only to the calls outside units of work. With the limit of
// database/sql, a unit of work could wait for the virtual connections of calls that wait for its locks.
type limit struct {
	mu    sync.Mutex
	slots atomic.Pointer[chan struct{}] // nil without a limit
}

// takeFrom moves the limit of db to l.
func (l *limit) takeFrom(db *sql.DB) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := db.Stats().MaxOpenConnections
	if n == 0 {
		return
	}
	slots := make(chan struct{}, n)
	l.slots.Store(&slots)
	db.SetMaxOpenConns(0)
	db.SetMaxIdleConns(math.MaxInt)
	// database/sql opens connections for the calls that already wait only when a connection is discarded.
	go func() {
		if spare, err := db.Conn(context.Background()); err == nil {
			discard(spare)
		}
	}()
}

// acquire waits for a slot. Receiving from the result frees it. The result is nil if the call needs no slot.
func (l *limit) acquire(ctx context.Context) (<-chan struct{}, error) {
	slots := l.slots.Load()
	if slots == nil || ctx.Value(txmark.Carried{}) != nil { // a unit of work may wait for a detached call too
		return nil, nil
	}
	if inUnit, _ := introspect.Enclosing(); inUnit {
		return nil, nil
	}
	select {
	case *slots <- struct{}{}:
		return *slots, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
