package pgxuow

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Gate implements [connpool.Gated].
func (b beginner) Gate() *connpool.Gate {
	return connpool.ForFixed(b.pool, func(pool *pgxpool.Pool) connpool.Stats {
		stat := pool.Stat()
		return connpool.Stats{
			Size:  int(stat.MaxConns()),
			InUse: int(stat.AcquiredConns()),
			// EmptyAcquireCount is left out, because it also counts every new connection.
			Waits: stat.CanceledAcquireCount(),
		}
	})
}

// Overflow returns a pool of one connection, on which package uow renews leases while b's pool is full.
func (b beginner) Overflow() (uow.Beginner, func(), error) {
	cfg := b.pool.Config()
	if cfg.ConnConfig.DialFunc == nil { // pgxpool.New2 does not reveal its hooks, which may select the schema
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
