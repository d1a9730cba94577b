package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

//go:embed schema.sql
var schema string

const sqliteOptions = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"

// openSQLite creates a service on a temporary SQLite file. Closing the service deletes the file.
func openSQLite(ctx context.Context) (*service, error) {
	dir, err := os.MkdirTemp("", "orm")
	if err != nil {
		return nil, err
	}

	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "app.db")+sqliteOptions)
	if err != nil {
		return nil, err
	}

	work := uow.New(uow.SQL(db), dialect.SQLite)
	ambient := uow.Ambient(work)
	s := &service{
		work:    work,
		outbox:  outboxstore.New(work),
		db:      db,
		ambient: ambient,
		close: func() {
			_ = ambient.Close()
			_ = db.Close()
			_ = os.RemoveAll(dir)
		},
	}

	return s, s.prepare(ctx)
}

// openPostgres creates a service on a temporary Postgres schema. Closing the service drops the
// schema.
func openPostgres(ctx context.Context, dsn string) (*service, error) {
	config, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}

	name := "orm_" + strings.ToLower(rand.Text())
	config.ConnConfig.RuntimeParams["search_path"] = name
	config.PrepareConn = pgxuow.Guard() // a handler that uses the pool itself gets an error

	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}

	if _, err := pool.Exec(ctx, `CREATE SCHEMA `+name); err != nil {
		pool.Close()
		return nil, err
	}

	db := stdlib.OpenDBFromPool(pool)
	work := uow.New(pgxuow.Pool(pool), dialect.Postgres)
	s := &service{
		work:   work,
		outbox: outboxstore.New(work),
		db:     db,
		pgx:    pgxuow.Ambient(work),
		close: func() {
			_ = db.Close()
			_, _ = pool.Exec(context.WithoutCancel(ctx), `DROP SCHEMA `+name+` CASCADE`)
			pool.Close()
		},
	}

	return s, s.prepare(ctx)
}

// prepare creates the tables of the library and of the service. If that fails, it closes the
// service.
func (s *service) prepare(ctx context.Context) error {
	if err := migrate.Up(ctx, s.db, s.work.Dialect()); err != nil {
		s.close()
		return err
	}

	if _, err := s.db.ExecContext(ctx, schema); err != nil {
		s.close()
		return err
	}

	return nil
}
