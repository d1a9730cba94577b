package database

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Diagnostics returns a runner for the statements in file, one of the dialect's SQL files. The runner's RowWithoutTx
// and EachWithoutTx query outside a transaction with every driver, so a diagnosis works even if transactions do not.
//
// Use those methods only for statements without arguments. Such a statement takes one round trip. With arguments, a
// driver may need two, and outside a transaction a pooler can send the two to different connections.
func (db *DB) Diagnostics(file string) *sqlrun.Runner {
	pool := directPool{Beginner: uow.SQL(db.DB, uow.Unprepared()), db: db.DB}
	return sqlrun.New(uow.New(pool, db.Dialect), file)
}

// directPool implements [uow.Looker], the optional interface that RowWithoutTx and EachWithoutTx require. The Look
// method of [uow.SQL] is not enough: without prepared statements, it rejects the query for some drivers.
type directPool struct {
	uow.Beginner
	db *sql.DB
}

func (p directPool) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	return p.db.QueryContext(ctx, query, args...) //nolint:rowserrcheck // the caller reads the rows
}
