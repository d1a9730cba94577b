package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/health"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// A timeoutWatch records whether the database was reachable when a run's time limit expired. A slow handler and a
// frozen database both end in a timeout, but only the slow handler counts as an attempt.
//
// The ping cannot wait until the run has failed. lib/pq returns from a canceled statement only when the database
// responds again, so a later ping would always succeed.
type timeoutWatch struct {
	unitOfWork *unitOfWork
	ctx        context.Context // of the run
	stopAfter  func() bool     // cancels the ping that waits for the timeout

	pinged    sync.Once
	reachable bool
}

// watchTimeout starts the watch for a run with the context ctx. The caller must call stop when the run has ended.
// It returns nil if the run has no time limit.
func (u *unitOfWork) watchTimeout(ctx context.Context, msg *message.Message) *timeoutWatch {
	_, hasDeadline := deadlineOf(ctx, msg)
	d := delivery.In(ctx)
	hasAckDeadline := d != nil && (d.CancelsAtDeadline || d.AckDeadline > 0)
	if !hasDeadline && !hasAckDeadline {
		return nil
	}

	w := &timeoutWatch{unitOfWork: u, ctx: ctx}
	w.stopAfter = context.AfterFunc(ctx, func() { w.expiredDuringOutage() })
	return w
}

// stop ends the watch. w may be nil.
func (w *timeoutWatch) stop() {
	if w != nil {
		w.stopAfter()
	}
}

// excuse returns err, the error of the run. It marks err as an interruption if the run has timed out while the
// database was unreachable. w may be nil.
func (w *timeoutWatch) excuse(err error) error {
	if w == nil || err == nil || inbox.Transient(err) {
		return err
	}
	if !w.expiredDuringOutage() {
		return err
	}
	return interruptedByOutage(err)
}

// excuseTimeout is like [timeoutWatch.excuse] for a leased handler, but also covers a timeout that the handler has set
// itself. The handler has no transaction whose failure would reveal an outage.
func (u *unitOfWork) excuseTimeout(ctx context.Context, watch *timeoutWatch, err error) error {
	if ctx.Err() != nil {
		return watch.excuse(err)
	}

	if wasCanceled(err) && !inbox.Transient(err) && !u.respondsPromptly(ctx) {
		return interruptedByOutage(err)
	}
	return err
}

func interruptedByOutage(err error) error {
	return fmt.Errorf("%w while the database was unavailable: %w", inbox.ErrInterrupted, err)
}

// expiredDuringOutage pings the database on its first call after the timeout. Later calls wait for that result.
func (w *timeoutWatch) expiredDuringOutage() bool {
	if !timedOut(w.ctx) {
		return false
	}

	w.pinged.Do(func() { w.reachable = w.unitOfWork.respondsPromptly(w.ctx) })
	return !w.reachable
}

// timedOut reports whether the context of a run is canceled by a time limit, rather than by a shutdown or a rebalance.
func timedOut(ctx context.Context) bool {
	if ctx.Err() == nil {
		return false
	}

	d := delivery.In(ctx)
	return errors.Is(ctx.Err(), context.DeadlineExceeded) || d.ExceededHandleTimeout() || d.MissedAckDeadline()
}

// respondsPromptly reports whether the database answers a ping within [health.Timeout]. Concurrent calls share
// one ping, because an overloaded database makes many runs time out together.
func (u *unitOfWork) respondsPromptly(ctx context.Context) bool {
	ping := u.timeoutPing.Start(nil, u.pingEitherWay)

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), health.Timeout)
	defer cancel()

	return ping.Wait(ctx) == nil
}

// pingEitherWay pings over a new connection, because the pool may be full. A working database can reject that
// connection, for example after a change of password, so it then pings through the pool.
func (u *unitOfWork) pingEitherWay(ctx context.Context) error {
	err := u.work.Ping(health.BypassPool(ctx))
	if err != nil && !health.AtConnectionLimit(err) {
		if err := u.work.Ping(ctx); err != nil {
			return err
		}
	}

	return ctx.Err() // a driver may ignore ctx, and report a success when the outage is over
}
