package pgxuow

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Gate returns the limit on handler transactions that all units of work on the pool share. It leaves connections free
// for handlers that also query the pool directly, which could otherwise deadlock.
func (b beginner) Gate() *connpool.Gate {
	// ForFixed reads the pool's size only once, because that never changes and Stat is costly.
	return connpool.ForFixed(b.pool, func(pool *pgxpool.Pool) connpool.Stats {
		stat := pool.Stat()
		return connpool.Stats{
			Size:  int(stat.MaxConns()),
			InUse: int(stat.AcquiredConns()),

			// The gate takes a growing count as evidence that the pool is exhausted. CanceledAcquireCount counts only
			// the callers that gave up waiting. EmptyAcquireCount would count every wait, but it is unsuitable, because
			// it also grows whenever the pool opens a new connection.
			Waits: stat.CanceledAcquireCount(),
		}
	})
}

// Overflow returns a new pool of one connection, and the function that closes it. Package uow renews leases on that
// connection while b's pool is full, because a late renewal lets another process repeat the work.
func (b beginner) Overflow() (uow.Beginner, func(), error) {
	cfg := b.pool.Config()

	// A nil DialFunc identifies a pool from pgxpool.New2, which has an empty configuration and does not reveal its
	// connection hooks. The hooks may select the schema, so a connection without them could write to other tables. If
	// Overflow fails, lease renewals wait for a connection of b's pool.
	if cfg.ConnConfig.DialFunc == nil {
		return nil, nil, errors.ErrUnsupported
	}

	// cfg is a copy. Without minimums, the new pool connects only when it is used.
	cfg.MaxConns = 1
	cfg.MinConns = 0
	cfg.MinIdleConns = 0

	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	if err != nil {
		return nil, nil, err
	}

	return Pool(pool), pool.Close, nil
}
