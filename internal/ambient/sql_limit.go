package ambient

import (
	"context"
	"database/sql"
	"math"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// limit applies SetMaxOpenConns of an ambient database only to the calls outside units of work. With the limit of
// database/sql, a unit of work could wait for the virtual connections of calls that wait for its locks.
type limit struct {
	mu         sync.Mutex
	statements semaphore
	// prepares is separate, because GORM lets a handler wait for a request that prepares the same statement.
	prepares semaphore
}

// semaphore admits every call until it has a size.
type semaphore struct{ slots atomic.Pointer[chan struct{}] }

func (s *semaphore) resize(n int) {
	slots := make(chan struct{}, n)
	s.slots.Store(&slots)
}

// slot is nil for a call that is not limited.
type slot <-chan struct{}

func (s slot) release() {
	if s != nil {
		<-s
	}
}

// takeFrom moves the connection limit of db to l, and leaves db itself unlimited.
func (l *limit) takeFrom(db *sql.DB) {
	l.mu.Lock()
	defer l.mu.Unlock()

	n := db.Stats().MaxOpenConnections
	if n == 0 {
		return
	}

	l.statements.resize(n)
	l.prepares.resize(n)
	db.SetMaxOpenConns(0)
	db.SetMaxIdleConns(math.MaxInt)

	// database/sql opens connections for the calls that already wait only when a connection is discarded.
	go func() {
		if spare, err := db.Conn(context.Background()); err == nil {
			discard(spare)
		}
	}()
}

// acquire waits for a slot. A call from a unit of work needs none, even with a detached or lost context,
// because the holders of the slots may be waiting for that unit of work's locks.
func (s *semaphore) acquire(ctx context.Context) (slot, error) {
	slots := s.slots.Load()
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
