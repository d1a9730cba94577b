package pgxuow

import (
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// Gate implements [connpool.Gated].
func (b beginner) Gate() *connpool.Gate {
	return connpool.ForFixed(b.pool, func(pool *pgxpool.Pool) connpool.Stats {
		stat := pool.Stat()
		// EmptyAcquireCount is left out, because it also counts every new connection.
		return connpool.Stats{Size: int(stat.MaxConns()), InUse: int(stat.AcquiredConns()), Waits: stat.CanceledAcquireCount()}
	})
}
