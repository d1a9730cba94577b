package uow

import (
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"errors"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file tests whether prepared statements are safe behind a connection pooler. One run of that test is called a
// probe. The comment of poolerProbe describes the danger, and poolerMixesStatements is the test itself.

// ErrStatementsShared is returned by the stores' startup checks when a connection pooler would mix
// up the prepared statements of different clients. See [Unprepared].
var ErrStatementsShared = errors.New("uow: the connection pooler shares prepared statements between clients, which can lose messages; " +
	"use uow.SQL(db, uow.Unprepared()) or uow.SQLX(db, uow.Unprepared()), and with lib/pq add binary_parameters=yes to the connection string")

// errProbeInconclusive means that the test for a connection pooler was inconclusive. Statements then run
// unprepared as a precaution. The error is not returned to the application.
var errProbeInconclusive = errors.New("uow: cannot determine whether a pooler shares server connections between clients")

// errPoolBusy means that a probe got no second connection in time. Such a probe does not count toward maxProbes.
var errPoolBusy = errors.New("uow: all connections are in use")

const (
	maxProbes    = 5  // pooler probes per cache; each costs about 50 round trips
	probeSamples = 20 // enough transactions for a busy pooler to switch server connections

	probeTimeout      = 10 * time.Second
	secondConnTimeout = time.Second // short, because holders of the other connections may be waiting for ours
)

// poolerProbe records whether a connection pooler mixes up prepared statements.
//
// lib/pq names statements by number, starting at 1 on each connection. If a pooler assigns a server
// connection per transaction and does not track statements, a client can find another client's
// statement under its own number. It then runs the wrong statement, without an error if the
// arguments happen to fit.
type poolerProbe struct {
	hasResult     atomic.Bool // a probe has produced a result; reset by invalidate
	avoidPrepared atomic.Bool // do not prepare: statements are mixed up, or the probe was inconclusive

	foundMixing atomic.Bool // a probe has proved that statements are mixed up

	semaphore       chan struct{} // held during a probe; guards completedProbes
	completedProbes int           // probes so far, up to maxProbes
}

// probePoolerOnce runs the test for a connection pooler if that has no result yet, and reports whether statements may
// be prepared now. Only PostgreSQL needs the test, which takes about 50 round trips. If ctx has a deadline, the test
// runs in the background, and probePoolerOnce returns false until it finishes.
func (s *statementCache) probePoolerOnce(ctx context.Context) bool {
	if s.postgresPool.Load() == nil || s.pooler.hasResult.Load() {
		return !s.pooler.avoidPrepared.Load()
	}

	select {
	case s.pooler.semaphore <- struct{}{}:
	default: // another goroutine is running the probe
		return false
	}

	// The result serves all later callers, so canceling this caller's context does not end the probe.
	probe := func() (safe bool) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
		defer cancel()

		s.pooler.probeAndRelease(ctx, s.postgresPool.Load())
		return s.pooler.foundSafe()
	}

	// The probe's round trips could use up the caller's deadline.
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		go probe()
		return false
	}
	return probe()
}

// awaitPoolerProbe is like probePoolerOnce, and so can start a probe. If a probe is still running, awaitPoolerProbe
// blocks until it finishes or ctx is canceled.
func (s *statementCache) awaitPoolerProbe(ctx context.Context) bool {
	if s.probePoolerOnce(ctx) {
		return true
	}

	select {
	case s.pooler.semaphore <- struct{}{}: // the running probe has finished
		<-s.pooler.semaphore
	case <-ctx.Done():
	}

	return s.pooler.foundSafe()
}

// rejectUnsafePooler tests at startup whether a connection pooler mixes up the prepared statements of different
// clients, and returns ErrStatementsShared if it does. A probe that fails or is skipped does not fail startup. s may be
// nil.
func (s *statementCache) rejectUnsafePooler(ctx context.Context) error {
	if s == nil || s.postgresPool.Load() == nil {
		return nil
	}

	select {
	case s.pooler.semaphore <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}

	if s.pooler.probeAndRelease(ctx, s.postgresPool.Load()) {
		return ErrStatementsShared
	}

	return nil
}

// foundSafe reports whether the test for a connection pooler has finished and found that prepared
// statements are safe to use.
func (s *poolerProbe) foundSafe() bool { return s.hasResult.Load() && !s.avoidPrepared.Load() }

// probeAndRelease runs a probe unless there is a result, and stores the result in s. It reports whether statements are
// proved to be mixed up. The caller has acquired s.semaphore, which probeAndRelease releases. If the pool is busy or a
// failure may be temporary, it stores no result, so a later call runs another probe.
func (s *poolerProbe) probeAndRelease(ctx context.Context, pool *watchedPool) (mixingProved bool) {
	defer func() { <-s.semaphore }()
	if s.completedProbes == maxProbes {
		s.hasResult.Store(true) // out of probes; keep the last result
	}
	if s.hasResult.Load() || tooBusyToProbe(pool.db) {
		return s.foundMixing.Load()
	}

	conn, err := pool.acquire(ctx)
	if err != nil {
		return false // no result is stored, so a later call runs the probe
	}
	defer func() { _ = conn.Close() }()

	// The application's connector can hide the driver until acquire has seen a connection. If the driver turns out to
	// be one whose prepared statements are unsafe even without a pooler, disable them without a test.
	if pool.driver.Load().UnsafePrepared {
		s.avoidPrepared.Store(true)
		s.hasResult.Store(true)
		return false
	}

	mixingProved, err = poolerMixesStatements(ctx, pool, conn.Conn)
	if errors.Is(err, errPoolBusy) {
		return false
	}

	s.recordOutcome(mixingProved, err)
	return mixingProved
}

// recordOutcome counts a probe that has ended with err, and stores its result, unless the failure may be temporary and
// another probe is allowed. The caller has acquired s.semaphore.
func (s *poolerProbe) recordOutcome(mixingProved bool, err error) {
	s.completedProbes++

	// SQLSTATE classes 42 (syntax or access error) and 0A (unsupported feature) mean that the server cannot run the
	// probe, so repeating it would not help. Prepared statements then stay enabled.
	serverRejectedSQL := strings.HasPrefix(sqlState(err), "42") || strings.HasPrefix(sqlState(err), "0A")
	inconclusive := err != nil && !serverRejectedSQL

	mayBeTemporary := inconclusive && !errors.Is(err, errProbeInconclusive)
	if mayBeTemporary && s.completedProbes != maxProbes {
		return
	}

	// An inconclusive probe disables prepared statements as a precaution, but only proof fails startup.
	s.foundMixing.Store(mixingProved)
	s.avoidPrepared.Store(mixingProved || inconclusive)
	s.hasResult.Store(true)
}

// tooBusyToProbe reports whether the pool has too few free connections to test for a connection pooler. The
// test needs two, unless the pool is limited to one.
func tooBusyToProbe(db *sql.DB) bool {
	stats := db.Stats()
	return stats.MaxOpenConnections > 1 && stats.InUse+2 > stats.MaxOpenConnections
}

// invalidate makes the next use repeat the test for a connection pooler. It is called when the server reports that a
// prepared statement is missing, already exists or takes different arguments, which suggests a pooler that the test
// has missed. If prepared statements are already disabled, they stay disabled, and the test is not repeated.
func (s *poolerProbe) invalidate() { s.hasResult.Store(s.avoidPrepared.Load()) }

// poolerMixesStatements reports whether a connection pooler lets clients run each other's prepared statements.
// That happens if statements are named by number, as with lib/pq, and clients share server
// connections.
func poolerMixesStatements(ctx context.Context, pool *watchedPool, conn *sql.Conn) (bool, error) {
	// token is a random text that no other client uses. It identifies first this probe's test statement, and then its
	// server session.
	token := rand.Text()
	namesAreNumbers, nameWasTaken, err := probeStatementNames(ctx, conn, token)
	if err != nil {
		return false, err
	}

	// The test assumes that only names that are plain numbers collide between clients.
	if !namesAreNumbers {
		return false, nil
	}

	// Store the token in a variable of the server session. If the token disappears, a pooler has switched server
	// connections.
	if _, err := queryValue[string](ctx, conn, `SELECT set_config('watermill_inbox.client', '`+token+`', false)`); err != nil {
		return false, err
	}

	for range probeSamples {
		found, err := queryValue[string](ctx, conn, readTokenQuery)
		if err != nil {
			return false, err
		}
		if found != token {
			return true, nil
		}
	}

	// conn kept its session variable, but an idle pooler could have given it the same server
	// connection every time. So check whether a second connection sees the variable too. A pool
	// limited to one connection has no second one, and replacing conn could lose the application's
	// session settings, so skip the check there.
	if pool.db.Stats().MaxOpenConnections == 1 {
		// Another client has used this server connection. That suggests a pooler, but does not prove that the pooler
		// switches connections between transactions.
		if nameWasTaken {
			return false, errProbeInconclusive
		}
		return false, nil
	}

	return secondConnSeesToken(ctx, pool, token)
}

// secondConnSeesToken reports whether another connection of the pool reaches the server session whose variable holds
// token. That proves that a pooler shares the session between clients. It returns errPoolBusy if it gets no connection
// within secondConnTimeout.
func secondConnSeesToken(ctx context.Context, pool *watchedPool, token string) (bool, error) {
	wait, cancel := context.WithTimeout(ctx, secondConnTimeout)
	defer cancel()

	second, err := pool.acquire(wait)
	if err != nil {
		if wait.Err() != nil {
			return false, errPoolBusy
		}
		return false, err
	}
	defer func() { _ = second.Close() }()

	for range probeSamples {
		found, err := queryValue[string](ctx, second.Conn, readTokenQuery)
		if err != nil {
			return false, err
		}
		if found == token {
			return true, nil
		}
	}

	return false, nil
}

// readTokenQuery returns the session variable that poolerMixesStatements sets, or "" in a session that lacks it.
const readTokenQuery = `SELECT coalesce(current_setting('watermill_inbox.client', true), '')`

var numericName = regexp.MustCompile(`^[0-9]+$`)

// probeStatementNames prepares a test statement to learn how the driver names statements on the server:
//
//   - namesAreNumbers means that the name is a plain number, as with lib/pq. Such names collide between
//     clients.
//   - nameWasTaken means that another client had already used the name on this server connection.
//
// The test runs in a transaction so that a pooler cannot switch server connections.
func probeStatementNames(ctx context.Context, conn *sql.Conn, token string) (namesAreNumbers, nameWasTaken bool, err error) {
	if _, err := conn.ExecContext(ctx, `BEGIN`); err != nil {
		return false, false, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()

		_, rollbackErr := conn.ExecContext(ctx, `ROLLBACK`)
		err = errors.Join(err, rollbackErr)
	}()

	var testStmt driver.Stmt
	text := `SELECT 1 /* ` + token + ` */`

	err = conn.Raw(func(native any) (err error) { // database/sql could re-prepare the statement at any time
		if c, ok := native.(driver.ConnPrepareContext); ok {
			testStmt, err = c.PrepareContext(ctx, text)
		} else {
			testStmt, err = native.(driver.Conn).Prepare(text)
		}
		return err
	})

	// The driver has chosen a name that already exists in the session, so its names collide between clients.
	if sqlState(err) == statementExists {
		return true, true, nil
	}
	if err != nil {
		return false, false, err
	}

	// Drivers do not reveal the name, so ask the server for that of the statement with this unique text.
	name, err := queryValue[string](ctx, conn, `SELECT coalesce(min(name), '') FROM pg_prepared_statements WHERE statement = '`+text+`'`)
	closeErr := conn.Raw(func(any) error { return testStmt.Close() })
	return numericName.MatchString(name), false, errors.Join(err, closeErr)
}

// queryValue runs a query that returns a single value.
func queryValue[T any](ctx context.Context, conn *sql.Conn, query string) (value T, err error) {
	err = conn.QueryRowContext(ctx, query).Scan(&value)
	return value, err
}

// SQLSTATE codes for prepared statement errors. See
// https://www.postgresql.org/docs/current/errcodes-appendix.html
const (
	statementMissing   = "26000"
	statementExists    = "42P05"
	wrongArgumentCount = "08P01"
	resultTypeChanged  = "0A000"
)

func sqlState(err error) string { return introspect.CodeOf(err).SQLState }
