package uow

import (
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
)

// gateOf returns the gate that limits the handler transactions on b's pool. The limit leaves connections free for
// handlers that also query the pool directly, which could otherwise deadlock. A custom adapter does not reveal its
// pool, so it gets a gate that only reports stalls.
func gateOf(b Beginner) *connpool.Gate {
	if gated, ok := b.(connpool.Gated); ok {
		if gate := gated.Gate(); gate != nil { // nil for a nil pool, which Validate reports
			return gate
		}
	}
	return connpool.Unknown()
}

// Gate returns the gate of the *sql.DB. All units of work on that pool get the same gate, and so share one limit.
func (b stdBeginner) Gate() *connpool.Gate {
	return connpool.For(b.db, func(db *sql.DB) connpool.Stats {
		stats := db.Stats()
		return connpool.Stats{Size: stats.MaxOpenConnections, InUse: stats.InUse, Waits: stats.WaitCount}
	})
}
