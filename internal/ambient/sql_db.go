package ambient

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"math"
)

// Open returns a database whose connections are virtual. They pass each call to the transaction that
// router finds, or to pool, so a call in a transaction needs no connection of the pool.
func Open(pool *sql.DB, router Router) *sql.DB {
	c := &connector{pool: pool, router: router}
	c.virtual = sql.OpenDB(c)
	c.virtual.SetMaxIdleConns(math.MaxInt) // an idle virtual connection holds no real one
	return c.virtual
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
	pool      *sql.DB
	virtual   *sql.DB // the result of Open
	router    Router
	configErr error
	limit     limit
	prepared  poolStatements
}

func (c *connector) Open(string) (driver.Conn, error) { return c.Connect(context.Background()) }
func (c *connector) Driver() driver.Driver            { return c }

func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	if c.configErr != nil {
		return nil, c.configErr
	}
	opened := &virtualConn{db: c}
	return opened, opened.ResetSession(ctx)
}

// discard closes conn instead of returning it to its pool.
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
