package testdb

import (
	"context"
	"database/sql/driver"
	"sync/atomic"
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

	turn := c.connector.writeTurn
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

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
