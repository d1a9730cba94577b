package ambient

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"math"
)

// Open returns a database whose connections are virtual. They pass each call to the transaction that router finds in
// the call's context, or else to pool, so a call in a transaction needs no connection of the pool. [Router] is
// unrelated to the router of messages.
//
// The result is called an ambient database. Code that was written for a pool can use it unchanged, and its statements
// join the unit of work that their context carries.
func Open(pool *sql.DB, router Router) *sql.DB {
	c := &connector{pool: pool, router: router}
	c.virtualDB = sql.OpenDB(c)
	c.virtualDB.SetMaxIdleConns(math.MaxInt) // an idle virtual connection holds no real one
	return c.virtualDB
}

// Invalid returns a database whose calls fail with err. uow.Ambient returns no error, so this is how it reports an
// invalid configuration.
func Invalid(err error) *sql.DB { return sql.OpenDB(&connector{configErr: err}) }

// Is reports whether db comes from [Open] or [Invalid].
//
// Package uow rejects such a database as the pool of a unit of work, which needs real transactions.
func Is(db *sql.DB) bool {
	_, ok := db.Driver().(*connector)
	return ok
}

// connector creates the virtual connections. It also acts as the database's driver, because the pool's
// driver would open connections that bypass the router.
type connector struct {
	pool           *sql.DB // the application's real pool
	virtualDB      *sql.DB // the result of Open
	router         Router
	configErr      error          // set only by Invalid
	limit          connLimit      // enforces SetMaxOpenConns of virtualDB
	poolStatements poolStatements // shared by all virtual connections
}

func (c *connector) Open(string) (driver.Conn, error) { return c.Connect(context.Background()) }
func (c *connector) Driver() driver.Driver            { return c }

// Connect returns a virtual connection, without contacting the server. ResetSession records whether the caller that
// takes the connection has a transaction in its context. database/sql calls ResetSession only for a reused connection,
// so Connect calls it for the first use.
func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	if c.configErr != nil {
		NewRejection(c.configErr).FailUnitsOfWork(ctx)
		return nil, c.configErr
	}
	opened := &virtualConn{connector: c}
	return opened, opened.ResetSession(ctx)
}

// discard closes conn instead of returning it to its pool. database/sql does that if the callback of Raw returns
// ErrBadConn. Raw returns the same error, so it is dropped.
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
