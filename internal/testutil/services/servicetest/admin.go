package servicetest

import (
	"database/sql"
	"errors"
	"sync"
)

// admins holds the connections through which this process creates and drops databases.
var admins = adminPools{open: map[string]*sql.DB{}}

// adminPools keeps a superuser's connections open between tests, because a new session costs Postgres
// about as much as dropping a database.
type adminPools struct {
	mu   sync.Mutex
	open map[string]*sql.DB // by connection string
}

// keep opens a pool that lasts until [adminPools.close]. Do not call it in a synctest bubble, which would wait for
// the pool's goroutine. A bubble may use the pool: it has no limit, so no caller waits for a connection.
func (p *adminPools) keep(superuser string) error {
	const idleConnections = 4 // the tiers run at most four tests of a package at once

	db, err := sql.Open("postgres", superuser)
	if err != nil {
		return err
	}
	db.SetMaxIdleConns(idleConnections)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.open[superuser] = db
	return nil
}

// use calls fn with the server's lasting pool. A package that does not call [VerifyTestMain] has none, because
// nothing would close it, so fn then gets a temporary pool.
func (p *adminPools) use(superuser string, fn func(*sql.DB) error) error {
	p.mu.Lock()
	db, found := p.open[superuser]
	p.mu.Unlock()

	if !found {
		return withPool(superuser, fn)
	}
	return fn(db)
}

// close closes the pools. Call it after the tests have ended.
func (p *adminPools) close() (err error) {
	for _, db := range p.open {
		err = errors.Join(err, db.Close())
	}
	return err
}
