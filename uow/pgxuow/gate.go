package pgxuow

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Gate returns the limit on handler transactions that all units of work on the pool share. It leaves connections free
// for handlers that also query the pool directly, which could otherwise deadlock.
func (b beginner) Gate() *connpool.Gate {
	return connpool.ForFixed(b.pool, func(pool *pgxpool.Pool) connpool.Stats {
		stat := pool.Stat()
		return connpool.Stats{
			Size:  int(stat.MaxConns()),
			InUse: int(stat.AcquiredConns()),

			// The gate takes a growing count as evidence that the pool is exhausted. EmptyAcquireCount is unsuitable,
			// because it also counts every new connection, so only the waits that were given up are counted.
			Waits: stat.CanceledAcquireCount(),
		}
	})
}

// Overflow returns a pool of one connection, on which package uow renews leases while b's pool is full.
func (b beginner) Overflow() (uow.Beginner, func(), error) {
	cfg := b.pool.Config()

	// A pool from pgxpool.New2 has an empty configuration, and does not reveal its hooks. Those may select the schema,
	// so a connection without them could write to other tables. Renewals then wait for the pool.
	if cfg.ConnConfig.DialFunc == nil {
		return nil, nil, errors.ErrUnsupported
	}

	cfg.MaxConns = 1
	cfg.MinConns = 0
	cfg.MinIdleConns = 0

	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	if err != nil {
		return nil, nil, err
	}

	return Pool(pool), pool.Close, nil
}
