package stagetest

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// UncertainCommits is a Beginner whose commits succeed but report a broken connection, until left reaches zero.
type UncertainCommits struct {
	uow.Beginner
	Left int
}

type uncertainConn struct {
	uow.Conn
	of *UncertainCommits
}

// Begin implements uow.Beginner.
func (u *UncertainCommits) Begin(ctx context.Context, o sql.TxOptions) (uow.Conn, error) {
	c, err := u.Beginner.Begin(ctx, o)
	return uncertainConn{Conn: c, of: u}, err
}

func (c uncertainConn) Commit(ctx context.Context) error {
	err := c.Conn.Commit(ctx)
	if c.of.Left > 0 {
		c.of.Left--
		return driver.ErrBadConn
	}
	return err
}

// SerializationFailure is the error with which PostgreSQL asks for a retry of a transaction.
type SerializationFailure struct{}

func (SerializationFailure) Error() string { return "serialization failure" }

// SQLState implements the interface of PostgreSQL's drivers.
func (SerializationFailure) SQLState() string { return "40001" }
