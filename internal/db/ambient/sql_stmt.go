package ambient

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// virtualStmt is a prepared statement of a [virtualConn]. It passes each call to a real statement, a *sql.Stmt of the
// application's pool. Which one depends on where the call runs:
//
//   - On the pool, it is the pool's statement in the field shared, which all virtual connections use.
//   - In a unit of work, it is cached in that transaction's [Session].
//   - On a pinned connection, which is a real connection that conn has reserved, it is the field bound. The same
//     applies in a transaction on that connection.
type virtualStmt struct {
	conn   *virtualConn
	shared *poolStatement
	bound  *sql.Stmt
}

func (c *virtualConn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

// PrepareContext registers a user of the pool's entry for query, and prepares the real statement where a call with ctx
// would run.
//
// A statement would be rejected if ctx lacks the enclosing unit of work, or belongs to another database session than c.
// Preparing writes nothing, so PrepareContext succeeds in those cases, and leaves the preparation to the first call.
func (c *virtualConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	s := &virtualStmt{conn: c, shared: c.connector.poolStatements.acquire(query)}
	scope := c.savepointScope
	var findErr error
	if !c.inTransaction() {
		scope, findErr = c.connector.router.Find(ctx)
		c.warnOfSQLConn(ctx, scope)
	}

	// A checkout lasts until database/sql returns c to its pool. If the checkout continues after this call, the caller
	// may hold a *sql.Conn, whose statements must stay in one database session. hasPrepared makes withRealStmt use a
	// pinned connection from then on. It is set last, so that this call can still prepare the pool's shared statement.
	defer func() { c.hasPrepared = true }()

	// A dry run (uow.DryRun) rejects nothing, and runs every call on the pool.
	unsuitableContext := findErr != nil && !c.connector.router.DryRun
	if unsuitableContext || c.wouldChangeConnection(scope) {
		return s, nil
	}

	// Prepare the real statement without running it, so that Prepare reports its errors.
	err := s.withRealStmt(ctx, scope, Statement{Kind: Read}, func(*sql.Stmt) (Reader, error) { return nil, nil })
	if err != nil {
		_ = s.Close()
		return nil, scope.Observer.Result(err)
	}

	return s, nil
}

// withRealStmt calls fn with the real statement for scope, which it prepares if necessary; see [virtualStmt]. fn
// returns the rows that it leaves open, or nil.
func (s *virtualStmt) withRealStmt(
	ctx context.Context,
	scope Scope,
	classification Statement,
	fn func(*sql.Stmt) (Reader, error),
) error {
	c := s.conn

	// The call is outside a unit of work, and nothing ties this checkout to one real connection.
	anyConnectionWillDo := scope.Session == nil && c.pinned == nil && !c.hasPrepared
	if anyConnectionWillDo {
		prepared, err := s.shared.getOrPrepare(ctx, c.connector)
		if err != nil {
			return err
		}

		_, err = fn(prepared)
		return err
	}

	return c.runInScope(ctx, scope, classification, func(q querier) (Reader, error) {
		// A COPY statement of lib/pq holds the rows of one transfer, so it must not enter the session's cache, from
		// which a later transfer would reuse it.
		word, _ := cutFirstWord(s.shared.query)
		isCopy := c.inTransaction() && strings.EqualFold(word, "COPY")
		if scope.Session == nil || isCopy {
			return s.withBoundStmt(ctx, q, scope, fn)
		}
		return s.withSessionStmt(ctx, q, scope, fn)
	})
}

// withBoundStmt calls fn with s.bound. The first call prepares that statement on q, and registers s with its connection
// for closeBoundStmts.
func (s *virtualStmt) withBoundStmt(
	ctx context.Context,
	q querier,
	scope Scope,
	fn func(*sql.Stmt) (Reader, error),
) (Reader, error) {
	if s.bound == nil {
		bound, err := s.prepare(ctx, q, scope)
		if err != nil {
			return nil, err
		}

		s.bound = bound
		s.conn.boundStmts = append(s.conn.boundStmts, s)
	}

	return fn(s.bound)
}

// withSessionStmt calls fn with the statement that the session of scope caches for the query, and prepares
// it on q at the first call.
func (s *virtualStmt) withSessionStmt(
	ctx context.Context,
	q querier,
	scope Scope,
	fn func(*sql.Stmt) (Reader, error),
) (_ Reader, err error) {
	session := scope.Session
	query := s.shared.query

	prepared := session.preparedByQuery[query]
	if prepared == nil {
		prepared, err = s.prepare(ctx, q, scope)
		if err != nil {
			return nil, err
		}

		if session.preparedByQuery == nil {
			session.preparedByQuery = map[string]*sql.Stmt{}
		}
		session.preparedByQuery[query] = prepared
	}

	reader, err := fn(prepared)
	if err != nil {
		// If tx.StmtContext cannot prepare a statement, it returns one that fails at every call. Removing the entry
		// lets the next call prepare it again.
		delete(session.preparedByQuery, query)
	}
	return reader, err
}

// prepare returns a real statement on q. In a transaction, it reuses the pool's shared statement if that exists. It
// never creates the shared one, which would take a second connection while the transaction holds the first.
func (s *virtualStmt) prepare(ctx context.Context, q querier, scope Scope) (*sql.Stmt, error) {
	tx, inTx := q.(*sql.Tx)
	shared := s.shared.stmt.Load()

	// A joined transaction may come from another pool, and then cannot use this pool's statements.
	onSamePool := scope.Tx == nil || !scope.Tx.Joined()
	if inTx && shared != nil && onSamePool {
		return tx.StmtContext(ctx, shared), nil
	}
	return q.PrepareContext(ctx, s.shared.query)
}

// ExecContext runs the statement where ctx belongs, which can differ from where it was prepared. scope.Observer is set
// only in a dry run, and logs what would differ in a unit of work.
func (s *virtualStmt) ExecContext(ctx context.Context, args []driver.NamedValue) (result driver.Result, err error) {
	scope, err := s.conn.route(ctx)
	if err != nil {
		return nil, err
	}

	scope.Observer.Statement(s.shared.query, discardsRows)
	err = s.withRealStmt(ctx, scope, Classify(s.shared.query, discardsRows), func(prepared *sql.Stmt) (_ Reader, err error) {
		result, err = prepared.ExecContext(ctx, toSQLArgs(args)...)
		return nil, err
	})
	return result, scope.Observer.Result(err)
}

// QueryContext is like ExecContext. It wraps the rows, so that the next statement of a unit of work can make them free
// the connection.
func (s *virtualStmt) QueryContext(ctx context.Context, args []driver.NamedValue) (result driver.Rows, err error) {
	scope, err := s.conn.route(ctx)
	if err != nil {
		return nil, err
	}

	scope.Observer.Statement(s.shared.query, returnsRows)

	err = s.withRealStmt(ctx, scope, Classify(s.shared.query, returnsRows), func(prepared *sql.Stmt) (Reader, error) {
		source, err := prepared.QueryContext(ctx, toSQLArgs(args)...)
		if err != nil {
			return nil, err
		}
		r := newRows(source, scope)
		result = r
		return r, nil
	})
	return result, scope.Observer.Result(err)
}

// database/sql calls only the methods that take a context.
func (*virtualStmt) Exec([]driver.Value) (driver.Result, error) { return nil, errors.ErrUnsupported }
func (*virtualStmt) Query([]driver.Value) (driver.Rows, error)  { return nil, errors.ErrUnsupported }

// NumInput leaves the check to the real statement.
func (*virtualStmt) NumInput() int { return -1 }

// Close closes s.bound, and gives up its use of the pool's statement. A statement in a
// session's cache stays open until its transaction ends.
func (s *virtualStmt) Close() error {
	defer s.conn.connector.poolStatements.release(s.shared)
	s.conn.boundStmts = slices.DeleteFunc(s.conn.boundStmts, func(other *virtualStmt) bool { return other == s })
	return s.closeBound()
}

// closeBound closes and clears s.bound, if it is set. In a unit of work, other callers share the connection, so
// scope.Use locks it.
func (s *virtualStmt) closeBound() error {
	bound := s.bound
	scope := s.conn.savepointScope
	s.bound = nil

	if bound == nil {
		return nil
	}
	if scope.Session == nil {
		return bound.Close()
	}

	return scope.Use(context.Background(), Read, func() (Reader, error) { return nil, bound.Close() })
}

// closeBoundStmts closes the real statement in the field bound of each virtual statement, because the transaction or
// the checkout on which it was prepared is ending. The virtual statements stay usable, and prepare again when called.
func (c *virtualConn) closeBoundStmts() {
	for _, s := range c.boundStmts {
		_ = s.closeBound() // the next use of the connection reports a failure
	}
	c.boundStmts = nil
}

// poolStatements has one statement of the pool for each query. A statement for each virtual connection
// would be prepared on every real connection, and could exceed the server's limit.
type poolStatements struct {
	mu      sync.Mutex
	byQuery map[string]*poolStatement
}

// poolStatement is the statement of the pool for one query. The virtual connections that prepare that query share it.
type poolStatement struct {
	query string
	users int                      // guarded by poolStatements.mu
	stmt  atomic.Pointer[sql.Stmt] // nil until the first use on the pool
}

// acquire returns the entry for query, and counts the caller as its user until release. It prepares nothing.
func (p *poolStatements) acquire(query string) *poolStatement {
	p.mu.Lock()
	defer p.mu.Unlock()

	s := p.byQuery[query]
	if s == nil {
		s = &poolStatement{query: query}
		if p.byQuery == nil {
			p.byQuery = map[string]*poolStatement{}
		}
		p.byQuery[query] = s
	}

	s.users++
	return s
}

// release removes a user of s. The last user closes the real statement.
func (p *poolStatements) release(s *poolStatement) {
	p.mu.Lock()
	s.users--

	last := s.users == 0
	if last {
		delete(p.byQuery, s.query)
	}
	p.mu.Unlock()

	if prepared := s.stmt.Load(); last && prepared != nil {
		_ = prepared.Close() //nolint:sqlclosecheck // never fails for a statement of a pool
	}
}

// getOrPrepare returns the pool's statement, and prepares it at the first call.
func (s *poolStatement) getOrPrepare(ctx context.Context, db *connector) (*sql.Stmt, error) {
	if prepared := s.stmt.Load(); prepared != nil {
		return prepared, nil
	}

	// Preparing takes a real connection, so the number of concurrent calls is limited.
	slot, err := db.limit.prepares.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer slot.release()

	prepared, err := db.pool.PrepareContext(ctx, s.query)
	if err != nil {
		return nil, err
	}
	if !s.stmt.CompareAndSwap(nil, prepared) {
		_ = prepared.Close() //nolint:sqlclosecheck // another call was first
	}

	return s.stmt.Load(), nil
}
