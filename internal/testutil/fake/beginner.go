package fake

import (
	"context"
	"database/sql"
	"embed"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Beginner begins transactions that run no SQL, so any number of them can overlap. It serves tests
// that need a unit of work but no store. Tests of a store use package testdb.
type Beginner struct{}

// Dialect has no statements, so a unit of work runs none of its own.
var Dialect = dialect.Dialect{
	Name:       "fake",
	SQL:        embed.FS{},
	Migrations: embed.FS{},
	Classify:   func(error) dialect.Class { return dialect.Other },
}

// NewUnitOfWork returns a unit of work on a [Beginner].
func NewUnitOfWork() *uow.UnitOfWork { return uow.New(Beginner{}, Dialect) }

// Validate implements [uow.Beginner].
func (Beginner) Validate() error { return nil }

// Ping implements [uow.Beginner].
func (Beginner) Ping(context.Context) error { return nil }

// Begin implements [uow.Beginner].
func (Beginner) Begin(ctx context.Context, _ sql.TxOptions) (uow.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return &conn{}, nil
}

// Adopt implements [uow.Beginner]. It rejects every transaction.
func (Beginner) Adopt(any) (uow.Conn, error) { return nil, uow.ErrWrongType }

// conn is a transaction of a [Beginner]. Exec does nothing, which lets savepoints succeed.
type conn struct{ ended bool }

func (c *conn) Native() any { return c }

func (c *conn) Exec(context.Context, string, ...any) (int64, error) {
	if c.ended {
		return 0, uow.ErrEnded
	}
	return 0, nil
}

func (*conn) Query(context.Context, string, ...any) (uow.Rows, error) {
	return nil, errors.New("fake: the transaction cannot run a query")
}

func (c *conn) Commit(context.Context) error   { return c.end() }
func (c *conn) Rollback(context.Context) error { return c.end() }

func (c *conn) end() error {
	if c.ended {
		return uow.ErrEnded
	}
	c.ended = true
	return nil
}
