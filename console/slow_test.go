package console_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// slowly returns a SQLite bench that delays each statement by pause(query). Use it with a fake clock.
func slowly(t *testing.T, pause func(query string) time.Duration) *bench {
	registerSlow()
	slowPause.Store(&pause)
	t.Cleanup(func() { slowPause.Store(nil) })
	// Closing a prepared statement can wait for a slow query's connection, which stops the fake clock.
	b := openBench(t, dialect.SQLite, "slow-sqlite", sqliteFile(t), uow.Unprepared())
	b.cfg.Timeout = 0
	b.mount(t)
	return b
}

var (
	slowPause    atomic.Pointer[func(string) time.Duration]
	registerSlow = sync.OnceFunc(func() {
		db, err := sql.Open("sqlite", ":memory:")
		if err != nil {
			panic(err)
		}
		sql.Register("slow-sqlite", slowDriver{db.Driver()})
		_ = db.Close()
	})
)

type slowDriver struct{ driver.Driver }

func (d slowDriver) Open(name string) (driver.Conn, error) {
	conn, err := d.Driver.Open(name)
	return slowConn{conn}, err
}

type slowConn struct{ driver.Conn }

func (c slowConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	return c.Conn.(driver.ConnBeginTx).BeginTx(ctx, opts)
}

func (c slowConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	stmt, err := c.Conn.(driver.ConnPrepareContext).PrepareContext(ctx, query)
	return slowStmt{stmt, query}, err
}

func (c slowConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if err := slowDown(ctx, query); err != nil {
		return nil, err
	}
	return c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
}

func (c slowConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := slowDown(ctx, query); err != nil {
		return nil, err
	}
	return c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
}

type slowStmt struct {
	driver.Stmt
	query string
}

func (s slowStmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	if err := slowDown(ctx, s.query); err != nil {
		return nil, err
	}
	return s.Stmt.(driver.StmtExecContext).ExecContext(ctx, args)
}

func (s slowStmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	if err := slowDown(ctx, s.query); err != nil {
		return nil, err
	}
	return s.Stmt.(driver.StmtQueryContext).QueryContext(ctx, args)
}

func slowDown(ctx context.Context, query string) error {
	pause := slowPause.Load()
	if pause == nil {
		return nil
	}

	select {
	case <-time.After((*pause)(query)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// slowBody simulates a slow upload of a request body.
type slowBody struct {
	io.Reader
	wait time.Duration
}

func (s *slowBody) Read(p []byte) (int, error) {
	time.Sleep(s.wait)
	s.wait = 0
	return s.Reader.Read(p)
}
