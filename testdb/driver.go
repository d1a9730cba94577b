package testdb

import (
	"context"
	"database/sql/driver"
	"errors"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// connector opens the connections of one database.
type connector struct {
	dsn string

	// writeTurn is full while a transaction has the write lock. Others wait here, because SQLite's own wait would stop
	// the clock of a synctest bubble, and so keep a sleeping transaction from ending.
	writeTurn chan struct{}

	// uses counts how often a connection has been returned to the pool.
	uses atomic.Int64
}

func newConnector(dsn string) *connector {
	return &connector{dsn: dsn, writeTurn: make(chan struct{}, 1)}
}

func (c *connector) Driver() driver.Driver { return goClockDriver }

func (c *connector) Connect(context.Context) (driver.Conn, error) {
	opened, err := goClockDriver.Open(c.dsn)
	if err != nil {
		return nil, err
	}
	return &conn{sqliteConn: opened.(sqliteConn), connector: c}, nil
}

// nestedWait limits the wait of a transaction that is begun inside a unit of work, as SQLite's busy timeout would.
const nestedWait = 5 * time.Second

var errNested = errors.New("testdb: the database is locked, and this transaction was begun inside a handler or a Do " +
	"callback, which may hold the lock; pass that callback's context to Do")

// takeTurn waits until no other transaction has the write lock.
func (c *connector) takeTurn(ctx context.Context) error {
	var limit <-chan time.Time
	if introspect.InUnitOfWork() {
		limit = time.After(nestedWait)
	}

	select {
	case c.writeTurn <- struct{}{}:
		return nil
	case <-limit:
		return errNested
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sqliteConn has the methods of the driver's connections that database/sql calls.
type sqliteConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

type conn struct {
	sqliteConn
	connector *connector
}

// IsValid is called whenever the connection returns to the pool.
func (c *conn) IsValid() bool {
	c.connector.uses.Add(1)
	return c.sqliteConn.IsValid()
}

func (c *conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if opts.ReadOnly {
		return c.sqliteConn.BeginTx(ctx, opts)
	}

	if err := c.connector.takeTurn(ctx); err != nil {
		return nil, err
	}

	turn := c.connector.writeTurn
	tx, err := c.sqliteConn.BeginTx(ctx, opts)
	if err != nil {
		<-turn
		return nil, err
	}
	return writeTx{Tx: tx, turn: turn}, nil
}

// writeTx is a transaction that gives up its turn when it ends.
type writeTx struct {
	driver.Tx
	turn chan struct{}
}

func (t writeTx) Commit() error {
	defer func() { <-t.turn }()
	return t.Tx.Commit()
}

func (t writeTx) Rollback() error {
	defer func() { <-t.turn }()
	return t.Tx.Rollback()
}
