package uow

import (
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// gateOf returns the gate that limits the handler transactions on b's pool.
func gateOf(b Beginner) *connpool.Gate {
	if gated, ok := b.(connpool.Gated); ok {
		return gated.Gate()
	}
	return connpool.Unknown()
}

// Gate implements [connpool.Gated].
func (b stdBeginner) Gate() *connpool.Gate {
	return connpool.For(b.db, func(db *sql.DB) connpool.Stats {
		stats := db.Stats()
		return connpool.Stats{Size: stats.MaxOpenConnections, InUse: stats.InUse, Waits: stats.WaitCount}
	})
}

// Gate implements [connpool.Gated].
func (memoryBeginner) Gate() *connpool.Gate { return nil }
