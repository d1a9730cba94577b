package uow

import (
	"context"
	"database/sql"
	"embed"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// NewMemory returns a unit of work without a database, for unit tests of handlers that use the
// in-memory stores. Commits, rollbacks, savepoints and hooks behave as they do with a database.
//
// There is no driver transaction, so [Tx] returns [ErrWrongType] and [UnitOfWork.Join] returns an
// error. If the handler runs SQL, create the in-memory stores on a SQLite unit of work instead.
func NewMemory() *UnitOfWork {
	return New(memoryBeginner{poolID: introspect.NewPoolID()}, memoryDialect)
}

var memoryDialect = dialect.Dialect{
	Name:       "memory",
	SQL:        embed.FS{},
	Migrations: embed.FS{},
	Classify:   func(error) dialect.Class { return dialect.Other },
}

// memoryBeginner begins the transactions of an in-memory unit of work, which cannot run SQL.
type memoryBeginner struct {
	poolID introspect.PoolID // each in-memory unit of work is a separate database
}

func (memoryBeginner) Validate() error            { return nil }
func (memoryBeginner) Ping(context.Context) error { return nil }

func (memoryBeginner) Begin(ctx context.Context, _ sql.TxOptions) (Conn, error) {
	return &memoryConn{}, ctx.Err()
}

func (memoryBeginner) Adopt(any) (Conn, error) {
	return nil, errors.New("uow: an in-memory unit of work cannot join a database transaction")
}

// memoryConn is the transaction of [NewMemory]. Exec does nothing, which is enough for savepoints
// because the in-memory stores undo their changes through [internalAPI.AfterEnd]. Query returns an
// error.
type memoryConn struct{ ended bool }

func (c *memoryConn) Native() any { return c }

func (c *memoryConn) Exec(context.Context, string, ...any) (int64, error) {
	if c.ended {
		return 0, ErrEnded
	}
	return 0, nil
}

func (c *memoryConn) Query(context.Context, string, ...any) (Rows, error) {
	return nil, errors.New("uow: an in-memory unit of work cannot run SQL")
}

func (c *memoryConn) Commit(context.Context) error   { return c.markEnded() }
func (c *memoryConn) Rollback(context.Context) error { return c.markEnded() }

// markEnded marks the transaction as ended. It returns [ErrEnded] if the transaction has already ended.
func (c *memoryConn) markEnded() error {
	if c.ended {
		return ErrEnded
	}
	c.ended = true
	return nil
}
