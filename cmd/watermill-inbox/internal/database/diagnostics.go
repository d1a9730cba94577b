package database

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Diagnostics returns a runner for the statements of file that examine the database. Its LookRow and
// LookEach work with every driver, so a diagnosis does not depend on a transaction. Use them only for
// statements without arguments, which take one round trip and are therefore safe behind a pooler.
func (db *DB) Diagnostics(file string) *sqlrun.Runner {
	pool := directPool{Beginner: uow.SQL(db.DB, uow.Unprepared()), db: db.DB}
	return sqlrun.New(uow.New(pool, db.Dialect), file)
}

// directPool is a [uow.Looker] that passes every query to the pool.
type directPool struct {
	uow.Beginner
	db *sql.DB
}

func (p directPool) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	return p.db.QueryContext(ctx, query, args...) //nolint:rowserrcheck // the caller reads the rows
}
