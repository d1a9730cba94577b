package storetest_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// pool is a connection pool. Either db or native is set.
type pool struct {
	beginner uow.Beginner
	db       *sql.DB
	native   *pgxpool.Pool
}

// connect opens a pool, which is closed when t ends.
func (d database) connect(t testing.TB, dsn string) pool {
	if d.mode != 0 {
		return d.connectNative(t, dsn)
	}

	db, err := sqlx.Open(d.driver, dsn)
	require.NoError(t, err)
	db.SetMaxIdleConns(20) // the default closes most connections after each transaction

	if d.features.SingleConnection {
		db.SetMaxOpenConns(1)
	}
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	if d.sqlx {
		return pool{beginner: uow.SQLX(db, d.options...), db: db.DB}
	}

	return pool{beginner: uow.SQL(db.DB, d.options...), db: db.DB}
}

func (d database) connectNative(t testing.TB, dsn string) pool {
	config, err := pgxpool.ParseConfig(dsn)
	require.NoError(t, err)
	config.ConnConfig.DefaultQueryExecMode = d.mode

	if d.features.SingleConnection {
		config.MaxConns = 1
	}

	native, err := pgxpool.NewWithConfig(context.Background(), config)
	require.NoError(t, err)

	p := pool{beginner: pgxuow.Pool(native), native: native}
	t.Cleanup(func() {
		p.requireIdle(t) // Close would wait forever for a leaked connection
		native.Close()
	})

	return p
}

func (p pool) run(t testing.TB, script string) {
	var err error
	if p.native != nil {
		_, err = p.native.Exec(context.Background(), script)
	} else {
		_, err = p.db.Exec(script)
	}
	require.NoError(t, err)
}

func (p pool) requireIdle(t testing.TB) {
	if p.native == nil {
		testutil.RequireIdle(t, p.db)
		return
	}

	// pgx takes up to 15 s to close a broken connection after its release.
	testutil.EventuallyNoError(t, "the release of every connection", func() error {
		if acquired := p.native.Stat().AcquiredConns(); acquired != 0 {
			return fmt.Errorf("a connection leaked: %d are in use", acquired)
		}
		return nil
	})
}
