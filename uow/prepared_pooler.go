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

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
)

// ErrStatementsShared is returned by the stores' startup checks when a connection pooler would mix
// up the prepared statements of different clients. See [Unprepared].
var ErrStatementsShared = errors.New("uow: the connection pooler shares prepared statements between clients, which can lose messages; " +
	"use uow.SQL(db, uow.Unprepared()) or uow.SQLX(db, uow.Unprepared()), and with lib/pq add binary_parameters=yes to the connection string")

// errUnclear means that the test for a connection pooler was inconclusive. Statements then run
// unprepared as a precaution. The error is not returned to the application.
var errUnclear = errors.New("uow: cannot determine whether a pooler shares server connections between clients")

var errBusy = errors.New("uow: all connections are in use")

const (
	maxLooks = 5  // pooler probes per cache; each costs about 50 round trips
	samples  = 20 // enough transactions for a busy pooler to switch server connections

	lookTimeout   = 10 * time.Second
	secondTimeout = time.Second // short, because holders of the other connections may be waiting for ours
)

// sharing records whether a connection pooler mixes up prepared statements.
//
// lib/pq names statements by number, starting at 1 on each connection. If a pooler assigns a server
// connection per transaction and does not track statements, a client can find another client's
// statement under its own number. It then runs the wrong statement, without an error if the
// arguments happen to fit.
type sharing struct {
	known atomic.Bool // a probe has produced a result; reset by doubt
	avoid atomic.Bool // do not prepare: statements are mixed up, or the probe was inconclusive

	proved atomic.Bool

	looking chan struct{} // semaphore held during a probe; guards looks
	looks   int
}

// safe reports whether statements may be prepared now. On PostgreSQL, that first requires a test,
// of about 50 round trips, that no connection pooler mixes up the prepared statements of different
// clients. safe runs the test if there is no result yet. If ctx has a deadline, the test runs in
// the background, and safe returns false until it finishes.
func (s *statements) safe(ctx context.Context) bool {
	if s.postgres.Load() == nil || s.sharing.known.Load() {
		return !s.sharing.avoid.Load()
	}

	select {
	case s.sharing.looking <- struct{}{}:
	default: // another goroutine is running the probe
		return false
	}

	probe := func() (safe bool) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookTimeout)
		defer cancel()

		s.sharing.look(ctx, s.postgres.Load())
		return s.sharing.clear()
	}

	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		go probe()
		return false
	}
	return probe()
}

// wait reports whether statements may be prepared. If the test for a connection pooler is still
// running, wait blocks until it finishes or ctx is canceled.
func (s *statements) wait(ctx context.Context) bool {
	if s.safe(ctx) {
		return true
	}

	select {
	case s.sharing.looking <- struct{}{}: // the running probe has finished
		<-s.sharing.looking
	case <-ctx.Done():
	}

	return s.sharing.clear()
}

// check tests at startup whether a connection pooler mixes up the prepared statements of different
// clients, and returns ErrStatementsShared if it does.
func (s *statements) check(ctx context.Context) error {
	if s == nil || s.postgres.Load() == nil {
		return nil
	}

	select {
	case s.sharing.looking <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}

	if s.sharing.look(ctx, s.postgres.Load()) {
		return ErrStatementsShared
	}

	return nil
}

// clear reports whether the test for a connection pooler has finished and found that prepared
// statements are safe to use.
func (s *sharing) clear() bool { return s.known.Load() && !s.avoid.Load() }

func (s *sharing) look(ctx context.Context, pool *watchedPool) (proved bool) {
	defer func() { <-s.looking }()
	if s.looks == maxLooks {
		s.known.Store(true) // out of probes; keep the last result
	}
	if s.known.Load() || busy(pool.db) {
		return s.proved.Load()
	}

	conn, err := pool.acquire(ctx)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()

	if pool.driver.Load().UnsafePrepared { // the connection has revealed the driver
		s.avoid.Store(true)
		s.known.Store(true)
		return false
	}

	proved, err = shared(ctx, pool, conn.Conn)
	if errors.Is(err, errBusy) {
		return false
	}

	s.looks++

	// SQLSTATE classes 42 (syntax or access error) and 0A (unsupported feature) mean that the
	// server cannot run the pooler test, so repeating it would not help.
	refused := strings.HasPrefix(state(err), "42") || strings.HasPrefix(state(err), "0A")
	mayRepeat := err != nil && !refused && !errors.Is(err, errUnclear) && s.looks != maxLooks
	if !mayRepeat {
		inconclusive := err != nil && !refused
		s.proved.Store(proved)
		s.avoid.Store(proved || inconclusive)
		s.known.Store(true)
	}

	return proved
}

// busy reports whether the pool has too few free connections to test for a connection pooler. The
// test needs two, unless the pool is limited to one.
func busy(db *sql.DB) bool {
	stats := db.Stats()
	return stats.MaxOpenConnections > 1 && stats.InUse+2 > stats.MaxOpenConnections
}

// doubt marks the result of the test for a connection pooler as outdated, unless prepared
// statements are already disabled. It is called when the server reports that a prepared statement
// is missing, already exists or takes different arguments.
func (s *sharing) doubt() { s.known.Store(s.avoid.Load()) }

// shared reports whether a connection pooler lets clients run each other's prepared statements.
// That happens if statements are named by number, as with lib/pq, and clients share server
// connections.
func shared(ctx context.Context, pool *watchedPool, conn *sql.Conn) (bool, error) {
	mark := rand.Text()
	numbered, taken, err := numbers(ctx, conn, mark)
	if err != nil {
		return false, err
	}
	if !numbered {
		return false, nil
	}

	// Mark the server session with a variable. If the mark disappears, a pooler has switched server connections.
	if _, err := ask[string](ctx, conn, `SELECT set_config('watermill_inbox.client', '`+mark+`', false)`); err != nil {
		return false, err
	}

	for range samples {
		found, err := ask[string](ctx, conn, readMark)
		if err != nil {
			return false, err
		}
		if found != mark {
			return true, nil
		}
	}

	// conn kept its session variable, but an idle pooler could have given it the same server
	// connection every time. So check whether a second connection sees the variable too. A pool
	// limited to one connection has no second one, and replacing conn could lose the application's
	// session settings, so skip the check there.
	if pool.db.Stats().MaxOpenConnections == 1 {
		if taken {
			return false, errUnclear
		}
		return false, nil
	}

	return secondConnSeesMark(ctx, pool, mark)
}

// secondConnSeesMark reports whether another connection of the pool reaches the server session that has the mark.
func secondConnSeesMark(ctx context.Context, pool *watchedPool, mark string) (bool, error) {
	wait, cancel := context.WithTimeout(ctx, secondTimeout)
	defer cancel()

	second, err := pool.acquire(wait)
	if err != nil {
		if wait.Err() != nil {
			return false, errBusy
		}
		return false, err
	}
	defer func() { _ = second.Close() }()

	for range samples {
		found, err := ask[string](ctx, second.Conn, readMark)
		if err != nil {
			return false, err
		}
		if found == mark {
			return true, nil
		}
	}

	return false, nil
}

const readMark = `SELECT coalesce(current_setting('watermill_inbox.client', true), '')`

var number = regexp.MustCompile(`^[0-9]+$`)

// numbers prepares a test statement to learn how the driver names statements on the server:
//
//   - numbered means that the name is a plain number, as with lib/pq. Such names collide between
//     clients.
//   - taken means that another client had already used the name on this server connection.
//
// The test runs in a transaction so that a pooler cannot switch server connections.
func numbers(ctx context.Context, conn *sql.Conn, mark string) (numbered, taken bool, err error) {
	if _, err := conn.ExecContext(ctx, `BEGIN`); err != nil {
		return false, false, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
		defer cancel()

		_, rollbackErr := conn.ExecContext(ctx, `ROLLBACK`)
		err = errors.Join(err, rollbackErr)
	}()

	var own driver.Stmt
	text := `SELECT 1 /* ` + mark + ` */`

	err = conn.Raw(func(native any) (err error) { // database/sql could re-prepare the statement at any time
		if c, ok := native.(driver.ConnPrepareContext); ok {
			own, err = c.PrepareContext(ctx, text)
		} else {
			own, err = native.(driver.Conn).Prepare(text)
		}
		return err
	})
	if state(err) == statementExists {
		return true, true, nil
	}
	if err != nil {
		return false, false, err
	}

	name, err := ask[string](ctx, conn, `SELECT coalesce(min(name), '') FROM pg_prepared_statements WHERE statement = '`+text+`'`)
	closeErr := conn.Raw(func(any) error { return own.Close() })
	return number.MatchString(name), false, errors.Join(err, closeErr)
}

// ask runs a query that returns a single value.
func ask[T any](ctx context.Context, conn *sql.Conn, query string) (value T, err error) {
	err = conn.QueryRowContext(ctx, query).Scan(&value)
	return value, err
}

// SQLSTATE codes for prepared statement errors. See
// https://www.postgresql.org/docs/current/errcodes-appendix.html
const (
	statementUnknown = "26000"
	statementExists  = "42P05"
	statementUnfit   = "08P01" // wrong number of arguments
	resultChanged    = "0A000"
)

func state(err error) string { return introspect.CodeOf(err).SQLState }
