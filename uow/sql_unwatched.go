package uow

import (
	"context"
	"errors"
	"io"
	"runtime"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file limits the calls that package halfopen cannot watch. A watch closes a connection that has stopped
// responding, but it must know which connection a call uses. Without one, the call runs in a goroutine, and the caller
// abandons it if it hangs. The pool's gate then counts one connection less when it limits the handlers.

// errNeedsWatchedConn tells the caller of [callUnwatched] to run its statement on a watched connection.
var errNeedsWatchedConn = errors.New("uow: the cached statement is unavailable")

// callUnwatched runs call, which prepares or runs a cached statement outside a transaction.
//
// database/sql selects the connection for such a call, so package halfopen cannot watch it. A call that takes too long
// is abandoned instead, and callUnwatched returns errNeedsWatchedConn. An abandoned call keeps its connection unless
// [watchedPool.CloseEnded] closes the socket, so these calls may use only three quarters of a limited pool. Beyond that
// share, callUnwatched returns errNeedsWatchedConn without running call.
//
// After a success, the caller calls release when it has finished reading the result.
func callUnwatched[T io.Closer](
	ctx context.Context,
	p *watchedPool,
	call func(context.Context) (T, error),
) (result T, release func(), err error) {
	if p == nil { // only the pools of PostgreSQL and MySQL are watched
		result, err = call(ctx)
		return result, func() {}, err
	}

	// A call that was abandoned earlier still holds its connection, so it counts as running too.
	running := int(p.unwatchedCalls.Add(1) + p.gate.AbandonedConns.Load())
	defer p.unwatchedCalls.Add(-1)

	poolSize := p.db.Stats().MaxOpenConnections // 0 means unlimited
	exceedsShare := poolSize > 0 && running > max(1, poolSize*3/4)
	if exceedsShare {
		return result, nil, errNeedsWatchedConn
	}

	// The timer limits only the call, normally to 10 s. context.WithTimeout would also limit the reading of its rows.
	limited, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(2*halfopen.Interval, cancel)

	result, err = callOrAbandon(limited, p, call)
	expired := !timer.Stop()

	// The timer has canceled the call's context. Even a successful result is then unusable, because its rows would be
	// closed with that context.
	if expired {
		// The call has ignored even the cancellation, so its connection counts as half open. Report closes the idle
		// connections, which probably are too. The kind Instant marks the finding as certain.
		if errors.Is(err, halfopen.ErrUnresponsive) {
			p.monitor.Report(halfopen.Instant)
		}
		if err == nil {
			_ = result.Close()
		}
		err = errNeedsWatchedConn
	}
	if err != nil {
		cancel()
	}

	return result, cancel, withContextError(ctx, err)
}

// callOrAbandon runs call in a goroutine, and returns its result. If ctx is canceled and call still has not returned
// after a grace period, callOrAbandon returns [halfopen.ErrUnresponsive] and leaves the goroutine behind.
// p.gate.AbandonedConns then counts the connection until call returns.
func callOrAbandon[T io.Closer](
	ctx context.Context,
	p *watchedPool,
	call func(context.Context) (T, error),
) (none T, _ error) {
	var r struct {
		value    T
		err      error
		returned bool
		panicked any
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { r.panicked = recover() }()
		r.value, r.err = call(ctx)
		r.returned = true
	}()

	select {
	case <-done:
	case <-ctx.Done():
		// Give the driver time to react to the cancellation, normally 2 s. Sleep returns false if done is closed first.
		gracePeriod := halfopen.Interval * 2 / 5
		stillRunning := timeutil.Sleep(context.Background(), gracePeriod, done)
		if stillRunning {
			p.gate.AbandonedConns.Add(1)

			// If the call ever returns, close its result, which no caller will receive.
			go func() {
				defer p.gate.AbandonedConns.Add(-1)
				<-done
				if r.returned && r.err == nil {
					_ = r.value.Close()
				}
			}()

			return none, halfopen.ErrUnresponsive
		}
	}

	if r.panicked != nil {
		panic(r.panicked) // in the caller's goroutine, which may recover
	}
	if !r.returned { // call has run runtime.Goexit, which is passed on like a panic
		runtime.Goexit()
	}

	return r.value, r.err
}
