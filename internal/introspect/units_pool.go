package introspect

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// This file finds out on which pool the calling goroutine's handler has its transaction.
//
// The call stack shows only that a handler is running. Recording its pool requires the goroutine's ID, which costs
// several microseconds. Most processes run all handlers on one pool, so the handlers of one pool are only counted, and
// those that run beside them on other pools are recorded.

// PoolID identifies a connection pool within the process.
type PoolID uint64

var lastPoolID atomic.Uint64

// NewPoolID returns an unused ID, which is never 0.
func NewPoolID() PoolID { return PoolID(lastPoolID.Add(1)) }

// handlerPools describes the running handlers of the process.
type handlerPools struct {
	mu          sync.Mutex
	counted     int                 // the running handlers that are not in byGoroutine
	countedPool PoolID              // their pool, which changes only while there are none
	byGoroutine map[uint64][]PoolID // the pools of the other handlers, outermost first
}

var runningHandlers = handlerPools{byGoroutine: map[uint64][]PoolID{}}

// CallInHandler is like [CallInUnit], for a message handler whose transaction is on pool.
func CallInHandler(ctx context.Context, pool PoolID, fn func(context.Context) error) error {
	runningUnits.Add(1)
	defer runningUnits.Add(-1)

	if runningHandlers.tryCount(pool) {
		defer runningHandlers.uncount()
		return callInHandlerFrame(ctx, fn)
	}

	goroutine, err := Goroutine()
	if err != nil { // a handler's frame without a record would be taken for one of the counted pool
		return callInUnitFrame(ctx, fn)
	}

	runningHandlers.record(goroutine, pool)
	defer runningHandlers.forget(goroutine)
	return callInHandlerFrame(ctx, fn)
}

// InHandlerOn reports whether this goroutine is running a handler whose transaction is on pool.
func InHandlerOn(pool PoolID) bool {
	if runningUnits.Load() == 0 {
		return false
	}

	// A handler can call another handler directly, so a stack can have several.
	handlers := 0
	for frame := range returnAddresses {
		if frame == handlerFrame {
			handlers++
		}
	}
	if handlers == 0 {
		return false
	}

	goroutine, _ := Goroutine() // after an error, no handler has a record
	return runningHandlers.includes(goroutine, handlers, pool)
}

// tryCount counts a handler on pool, unless handlers of another pool are being counted.
func (p *handlerPools) tryCount(pool PoolID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.counted > 0 && p.countedPool != pool {
		return false
	}

	p.countedPool = pool
	p.counted++
	return true
}

func (p *handlerPools) uncount() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counted--
}

func (p *handlerPools) record(goroutine uint64, pool PoolID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byGoroutine[goroutine] = append(p.byGoroutine[goroutine], pool)
}

// forget removes the goroutine's innermost record.
func (p *handlerPools) forget(goroutine uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	pools := p.byGoroutine[goroutine]
	if len(pools) == 1 {
		delete(p.byGoroutine, goroutine)
		return
	}
	p.byGoroutine[goroutine] = pools[:len(pools)-1]
}

// includes reports whether one of the goroutine's handlers, whose number is given, has its transaction on pool.
func (p *handlerPools) includes(goroutine uint64, handlers int, pool PoolID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	recorded := p.byGoroutine[goroutine]
	hasCountedHandler := handlers > len(recorded)
	return slices.Contains(recorded, pool) || (hasCountedHandler && pool == p.countedPool)
}
