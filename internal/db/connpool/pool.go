// Package connpool keeps handler transactions from taking the last connections of a pool, and
// reports when those transactions stall.
//
// A handler that queries the pool directly needs a second connection. Without a limit, a backlog
// lets handler transactions take every connection, and none of them can finish.
package connpool

import (
	"runtime"
	"sync"
	"weak"
)

// Stats is a snapshot of a connection pool.
type Stats struct {
	// Size is the maximum number of connections, or 0 if it is unlimited or unknown.
	Size int
	// InUse is the number of connections that are not idle.
	InUse int
	// Waits is a counter that grows when callers have to wait for a connection.
	Waits int64
}

// Gated is implemented by the driver adapters that know their pool.
type Gated interface {
	// Gate returns the pool's gate, or nil if there is no pool.
	Gate() *Gate
}

// SizeOf returns the maximum number of connections of pool, or 0 if it is unlimited or unknown.
func SizeOf(pool Gated) int {
	gate := pool.Gate()
	if gate == nil {
		return 0
	}
	return gate.poolSize()
}

// gates maps a weak pointer to a pool to its *Gate, so that an unused pool can be collected.
var gates sync.Map

// The values of the argument fixed of gateFor and newGate.
const (
	fixedSize    = true
	variableSize = false
)

// For returns the gate of pool, and creates it on the first call. It returns nil if pool is nil. All callers get the
// same gate for the same pool.
//
// The gate calls stats while the pool is full, so stats must not need a connection. The gate also retains stats, so
// stats must use its argument: capturing pool would keep the pool from being collected.
func For[P any](pool *P, stats func(*P) Stats) *Gate { return gateFor(pool, stats, variableSize) }

// ForFixed is like [For], for a pool whose size never changes and whose statistics are costly, such as pgxpool's. The
// gate reads the size once, and does not read [Stats.Waits] when a transaction begins. The next check for a stall
// reads it instead, so the gate overlooks waits in up to the first second of a transaction.
func ForFixed[P any](pool *P, stats func(*P) Stats) *Gate { return gateFor(pool, stats, fixedSize) }

// gateFor implements For and ForFixed. It adds a new gate to gates, and removes it once the pool has been collected.
func gateFor[P any](pool *P, stats func(*P) Stats, fixed bool) *Gate {
	if pool == nil {
		return nil
	}

	key := weak.Make(pool)
	statsOfWeakPool := func() Stats {
		if pool := key.Value(); pool != nil {
			return stats(pool)
		}
		return Stats{}
	}

	gate, loaded := gates.LoadOrStore(key, newGate(fixed, statsOfWeakPool))
	if !loaded {
		runtime.AddCleanup(pool, gates.Delete, any(key))
	}

	return gate.(*Gate)
}

// Unknown returns a new gate for a pool without statistics. It reports stalls but sets no limit.
func Unknown() *Gate { return newGate(variableSize, func() Stats { return Stats{} }) }
