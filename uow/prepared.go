package uow

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxStatements limits the number of prepared statements cached for transactions. The PostgreSQL
	// dialect has over 200 statements, and those in a handler's transaction have another text for each
	// search path. Beyond the limit, statements run unprepared, which is slower.
	maxStatements = 512
	// minIdleBeforeEviction is how long a statement must be unused before another replaces it in a full cache.
	// Without it, more frequent statements than the cache holds would keep evicting each other.
	minIdleBeforeEviction = time.Minute
)

// SQLOption configures [SQL] and [SQLX].
type SQLOption func(*stdBeginner)

// Unprepared disables the stores' cache of prepared statements. Use it behind a connection pooler
// that assigns a server connection per transaction, such as PgBouncer in transaction mode.
// Without it, the startup checks return [ErrStatementsShared] if they detect such a pooler. See
// docs/databases.md#drivers-and-pgbouncer.
func Unprepared() SQLOption { return func(b *stdBeginner) { b.unprepared = true } }

// statementCache is the cache of the stores' prepared statements. A nil *statementCache caches nothing.
//
// Preparing needs a free connection, and the pool may have only one. A statement that is first seen
// inside a transaction therefore runs unprepared, and is prepared before the next transaction
// begins.
type statementCache struct {
	db           *sql.DB
	postgresPool atomic.Pointer[watchedPool] // set by forDialect; nil unless the database is PostgreSQL
	pooler       poolerProbe                 // whether prepared statements are safe behind the connection pooler, if any

	mu       sync.Mutex
	prepared map[string]*cachedStatement // the prepared statements, by query
	queued   map[string]bool             // queries to prepare before the next transaction
	evicted  []*sql.Stmt                 // closed between transactions, because closing takes round trips
}

type cachedStatement struct {
	stmt     *sql.Stmt
	lastUsed time.Time
}

func newStatementCache(db *sql.DB) *statementCache {
	return &statementCache{
		db:       db,
		pooler:   poolerProbe{semaphore: make(chan struct{}, 1)},
		prepared: map[string]*cachedStatement{},
		queued:   map[string]bool{},
	}
}

// getOrQueue returns the prepared statement for query, and records its use. If there is none, it returns nil and queues
// query for the next call of prepareQueued. If the cache is full, it first evicts an idle statement, and queues nothing
// if it finds none.
//
// It always returns nil if the test for a connection pooler has disabled prepared statements. It also ignores
// statements without arguments. They take one round trip anyway, and may contain a savepoint name that is used only
// once.
func (s *statementCache) getOrQueue(query string, args []any) *sql.Stmt {
	if s == nil || len(args) == 0 || s.pooler.avoidPrepared.Load() {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if c := s.prepared[query]; c != nil {
		c.lastUsed = time.Now()
		return c.stmt
	}

	if s.queued[query] {
		return nil
	}

	isFull := len(s.prepared)+len(s.queued) >= maxStatements
	if isFull && !s.evictIdle() {
		return nil
	}

	s.queued[query] = true
	return nil
}

// evictIdle moves one statement that has been unused for minIdleBeforeEviction to s.evicted, where prepareQueued later
// closes it. It reports whether it found such a statement. The caller holds s.mu.
func (s *statementCache) evictIdle() bool {
	cutoff := time.Now().Add(-minIdleBeforeEviction)
	for query, c := range s.prepared {
		if c.lastUsed.Before(cutoff) {
			delete(s.prepared, query)
			s.evicted = append(s.evicted, c.stmt)
			return true
		}
	}

	return false
}

// prepareQueued prepares the queued statements, and closes the evicted ones. Begin calls it before it takes a
// connection. It ignores failures: such a statement runs unprepared, and its caller receives any error then.
//
// On PostgreSQL, probePoolerOnce may first run the test for a connection pooler.
func (s *statementCache) prepareQueued(ctx context.Context) {
	if s == nil || !s.hasPendingWork() || !s.probePoolerOnce(ctx) {
		return
	}

	// A half-open connection accepts statements but never responds. Package halfopen closes such a connection, but only
	// during a call that it watches. It cannot watch the calls below, because database/sql picks their connections. It
	// does watch a ping, so ping first. If the ping fails, the work stays queued.
	if p := s.postgresPool.Load(); p != nil {
		if err := p.ping(ctx); err != nil {
			return
		}
	}

	queued, evicted := s.takePending()
	for _, stmt := range evicted {
		s.closeStatement(stmt)
	}

	for _, query := range queued {
		stmt, err := s.prepareOne(ctx, query)

		// The pool is busy or a connection is unresponsive, so the remaining statements would fare no better.
		// getOrQueue queues them again at their next use.
		if errors.Is(err, errNeedsWatchedConn) {
			return
		}
		if err != nil {
			// Behind a pooler, another client may have used the statement's name, so repeat the test for a pooler.
			if sqlState(err) == statementExists {
				s.pooler.invalidate()
			}
			continue
		}

		s.store(query, stmt)
	}
}

// prepareOne prepares query on the pool, without caching it. It returns errNeedsWatchedConn if that takes too long, or
// if too many calls without a watch for half-open connections are already running.
func (s *statementCache) prepareOne(ctx context.Context, query string) (*sql.Stmt, error) {
	stmt, release, err := callUnwatched(ctx, s.postgresPool.Load(), func(ctx context.Context) (*sql.Stmt, error) {
		return s.db.PrepareContext(ctx, query)
	})
	if err != nil {
		return stmt, err
	}

	// release cancels the call's context. Unlike rows, a prepared statement does not depend on that context.
	release()
	return stmt, nil
}

// queryOutsideTx runs query outside a transaction. If query is not prepared yet, it prepares and caches it immediately,
// even in a full cache. The caller has checked that prepared statements are safe, and that args is not empty.
//
// It returns errNeedsWatchedConn if the call takes too long or cannot start; see [callUnwatched].
func (s *statementCache) queryOutsideTx(ctx context.Context, query string, args []any) (Rows, error) {
	stmt := s.getOrQueue(query, args)
	if stmt == nil {
		prepared, err := s.prepareOne(ctx, query)
		if err != nil {
			return nil, err
		}
		stmt = s.store(query, prepared)
	}

	rows, release, err := callUnwatched(ctx, s.postgresPool.Load(), func(ctx context.Context) (*sql.Rows, error) { //nolint:rowserrcheck // the caller reads the rows
		return stmt.QueryContext(ctx, args...)
	})
	s.evictIfInvalid(query, stmt, err)
	if err != nil {
		return nil, err
	}

	return releasingRows{Rows: rows, release: release}, nil
}

// hasPendingWork reports whether any statement is waiting to be prepared or closed. It locks s.mu.
func (s *statementCache) hasPendingWork() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queued)+len(s.evicted) > 0
}

// takePending returns and clears the queued and the evicted statements, so that only one caller handles them.
func (s *statementCache) takePending() (queued []string, evicted []*sql.Stmt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	queued = slices.Collect(maps.Keys(s.queued))
	clear(s.queued)
	evicted = s.evicted
	s.evicted = nil
	return queued, evicted
}

// store caches stmt and returns it. If another goroutine prepared the same query first, store closes
// stmt and returns the cached statement.
func (s *statementCache) store(query string, stmt *sql.Stmt) *sql.Stmt {
	s.mu.Lock()
	delete(s.queued, query)

	first := s.prepared[query]
	if first == nil {
		s.prepared[query] = &cachedStatement{stmt: stmt, lastUsed: time.Now()}
	} else {
		first.lastUsed = time.Now()
	}
	s.mu.Unlock()

	if first == nil {
		return stmt
	}

	_ = stmt.Close()
	return first.stmt
}

// evictIfInvalid evicts stmt if err shows that the server can no longer run it. This happens when a
// migration changes its result type, or when the connection now leads to a different server
// session. The statement is closed on all connections and prepared again after its next use.
func (s *statementCache) evictIfInvalid(query string, stmt *sql.Stmt, err error) {
	switch sqlState(err) {
	case statementMissing, wrongArgumentCount: // a pooler may have switched the server session, so test for one again
		s.pooler.invalidate()
	case resultTypeChanged: // this says nothing about a pooler, so only the statement is evicted
	default:
		return
	}

	s.mu.Lock()
	if c := s.prepared[query]; c != nil && c.stmt == stmt {
		delete(s.prepared, query)
	}
	s.mu.Unlock()

	s.closeStatement(stmt)
}

// closeStatement closes a cached statement. Stmt.Close waits for the statement's running queries, and a query that was
// abandoned on an unresponsive connection may never return. gate.AbandonedConns counts such queries. While there are
// any, closeStatement therefore works in the background.
func (s *statementCache) closeStatement(stmt *sql.Stmt) {
	if p := s.postgresPool.Load(); p != nil && p.gate.AbandonedConns.Load() > 0 {
		go func() { _ = stmt.Close() }()
		return
	}
	_ = stmt.Close()
}
