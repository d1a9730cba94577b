package single

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// To excuse an error is to wrap it in [inbox.ErrInterrupted], so that it counts as no attempt. This file excuses the
// timeouts that a database outage has caused, which would otherwise make healthy messages dead.

// A TimeoutWatch records whether the database was reachable when a run's time limit expired. A slow handler and a
// frozen database both end in a timeout, but only the slow handler counts as an attempt.
//
// The ping cannot wait until the run has failed. lib/pq returns from a canceled statement only when the database
// responds again, so a later ping would always succeed.
type TimeoutWatch struct {
	unitOfWork *Transactions
	ctx        context.Context // of the run
	cancelPing func() bool     // cancels the ping that waits for the timeout

	pingOnce  sync.Once
	reachable bool // the result of the ping; valid after pingOnce
}

// WatchTimeout starts the watch for a run with the context ctx. The caller must call Stop when the run has ended.
// It returns nil if the run has no time limit.
func (u *Transactions) WatchTimeout(ctx context.Context, msg *message.Message) *TimeoutWatch {
	// A subscriber's ack deadline is a time limit too, but the context does not always show it. Some subscribers just
	// cancel the context when the ack is overdue.
	_, hasDeadline := deadlineOf(ctx, msg)
	d := delivery.FromContext(ctx)
	hasAckDeadline := d != nil && (d.CancelsAtDeadline || d.AckDeadline > 0)
	if !hasDeadline && !hasAckDeadline {
		return nil
	}

	w := &TimeoutWatch{unitOfWork: u, ctx: ctx}
	w.cancelPing = context.AfterFunc(ctx, func() { w.expiredDuringOutage() }) // pings now, and keeps the result
	return w
}

// Stop ends the watch. w may be nil.
func (w *TimeoutWatch) Stop() {
	if w != nil {
		w.cancelPing()
	}
}

// excuseIfOutage returns err, the error of the run. It marks err as an interruption if the run has timed out while the
// database was unreachable. w may be nil.
func (w *TimeoutWatch) excuseIfOutage(err error) error {
	if w == nil || !isExcusable(err) {
		return err
	}
	if !w.expiredDuringOutage() {
		return err
	}
	return interruptedByOutage(err)
}

// ExcuseWithoutTx is like [TimeoutWatch.excuseIfOutage] for a handler that has no transaction, whose failure would
// reveal an outage. It therefore also covers a timeout that the handler has set itself.
func (u *Transactions) ExcuseWithoutTx(ctx context.Context, watch *TimeoutWatch, err error) error {
	// The run's own context has ended, so the watch knows whether the database was reachable at that moment.
	if ctx.Err() != nil {
		return watch.excuseIfOutage(err)
	}

	// The run's context is still live, so a timeout in err is the handler's own. The watch has not pinged for it.
	if wasCanceled(err) && isExcusable(err) && !u.respondsPromptly() {
		return interruptedByOutage(err)
	}
	return err
}

// isExcusable reports whether an outage can excuse err. A transient error needs no excuse. An error that is permanent
// or requests a retry delay is not excused either. With such an error, the handler has asked for no retry or for a
// later one, but an excused message is redelivered immediately.
func isExcusable(err error) bool {
	return err != nil && !inbox.Transient(err) && !failure.IsPermanent(err) && failure.RetryAfter(err) <= 0
}

// interruptedByOutage wraps err in [inbox.ErrInterrupted], so that it counts as no attempt.
func interruptedByOutage(err error) error {
	return fmt.Errorf("%w while the database was unavailable: %w", inbox.ErrInterrupted, err)
}

// expiredDuringOutage reports whether the run has timed out while the database was unreachable. Its first call after
// the timeout pings the database. Later calls wait for that result.
func (w *TimeoutWatch) expiredDuringOutage() bool {
	if !timedOut(w.ctx) {
		return false
	}

	w.pingOnce.Do(func() { w.reachable = w.unitOfWork.respondsPromptly() })
	return !w.reachable
}

// timedOut reports whether the context of a run is canceled by a time limit, rather than by a shutdown or a rebalance.
func timedOut(ctx context.Context) bool {
	if ctx.Err() == nil {
		return false
	}

	d := delivery.FromContext(ctx)
	return errors.Is(ctx.Err(), context.DeadlineExceeded) || d.ExceededHandleTimeout() || d.MissedAckDeadline()
}

// respondsPromptly reports whether the database answers a ping within [health.Timeout].
//
// It pings both through the pool and over a new connection, because either can fail while the database works: the pool
// may be full, and a new connection may be slow or rejected. Concurrent calls share their pings, because an overloaded
// database makes many runs time out together.
func (u *Transactions) respondsPromptly() bool {
	// The nil abort channel lets each ping run until it ends or times out.
	pooled := u.pooledPing.Start(nil, u.ping)
	direct := u.directPing.Start(nil, func(ctx context.Context) error {
		return u.ping(health.BypassPool(ctx))
	})

	ctx, cancel := context.WithTimeout(context.Background(), health.Timeout)
	defer cancel()

	// One success is enough. If the first ping to end has failed, wait for the other.
	select {
	case <-pooled.Done():
		return pooled.Wait(ctx) == nil || direct.Wait(ctx) == nil
	case <-direct.Done():
		return direct.Wait(ctx) == nil || pooled.Wait(ctx) == nil
	case <-ctx.Done():
		return false
	}
}

// ping returns nil if the database has answered before ctx is canceled. A rejection because the server has too many
// connections counts as an answer.
func (u *Transactions) ping(ctx context.Context) error {
	err := u.work.Ping(ctx)
	if err != nil && !health.AtConnectionLimit(err) {
		return err
	}

	return ctx.Err() // a driver may ignore ctx, and report a success when the outage is over
}
