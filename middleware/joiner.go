package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// errRolledBack marks a delivery whose joined transaction has been rolled back for good.
var errRolledBack = errors.New("the joined transaction is rolled back, its owner begins a fresh one")

// Abandoned acknowledges a delivery whose joined transaction was rolled back, because that is how its
// owner finds out: it cannot write down the acknowledgement, and delivers again in a fresh
// transaction. Nacked, the message would come back into the dead one. It belongs outermost.
func Abandoned(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if errors.Is(err, errRolledBack) {
			return nil, nil
		}
		return produced, err
	}
}

// joined runs the handler in the transport's transaction. Nothing is tried again here: a transaction
// that is lost, or whose snapshot hides what it collided with, stays so, and only its owner can
// begin another one.
func (u *unitOfWork) joined(msg *message.Message, with uow.Joined, next message.HandlerFunc) (produced []*message.Message, err error) {
	ctx, asDelivered, succeeded := msg.Context(), delivery.Capture(msg), false
	work, cancel, late := uow.BeforeDeadline(ctx)
	defer cancel()
	begun := work.Err() == nil // else there is no time for anything
	stop := u.rollBackAt(late, msg, with)
	defer func() {
		stop() // a panic may be passing
		msg.SetContext(ctx)
		if !succeeded {
			asDelivered.Restore(msg)
		}
	}()
	ran := false
	err = u.work.Join(uow.Detach(work), with, func(ctx context.Context) error {
		ran = true
		msg.SetContext(ctx)
		var err error
		produced, err = next(msg)
		return unlessNacked(msg, err)
	})
	switch {
	case stop():
		return nil, fmt.Errorf("%w: the handler went on although its context had ended: %w", inbox.ErrInterrupted, errRolledBack)
	case err == nil:
		succeeded = true
		return produced, nil
	case errors.Is(err, uow.ErrWrongType) && !ran:
		return nil, fmt.Errorf("%w: Joiner and unit of work do not fit: consumer %q has one database driver, its subscriber %s another; open both by database/sql (uow.SQL or uow.SQLX), or both by pgx (pgxuow.Pool): %w",
			inbox.ErrStore, u.cfg.Consumer(msg), message.SubscriberNameFromCtx(ctx), err)
	case u.useless(err):
		return nil, u.rollBack(msg, with, ran, err)
	case work.Err() != nil && ctx.Err() == nil:
		u.hold(ctx, begun && with.Interrupt != nil)
		return nil, fmt.Errorf("%w shortly before the delivery's deadline, at which its transaction may be committed; raise that deadline: %w", inbox.ErrInterrupted, err)
	}
	return nil, err
}

// lastSecond is the end of a delivery in which [uow.BeforeDeadline] leaves no time for work.
const lastSecond = time.Second

// hold keeps a delivery until its deadline, when the transport ends it by itself. Nacked, it
// would come again for what little time is left. A transaction that only one goroutine may use at a time is handed back by a nack all
// the same, so late that the message finds no time when it comes again, and is held untouched.
func (u *unitOfWork) hold(ctx context.Context, handBack bool) {
	if deadline, bounded := ctx.Deadline(); bounded && handBack {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-lastSecond))
		defer cancel()
	}
	select {
	case <-ctx.Done():
	case <-u.cfg.Closing:
	}
}

// useless reports whether nothing can be done in the joined transaction after err, also when the
// message is delivered again.
func (u *unitOfWork) useless(err error) bool {
	var op *uow.OpError
	return errors.As(err, &op) && op.Work == u.work && op.Op == "join" || u.work.Class(err) == dialect.Retryable
}

// rollBack rolls the joined transaction back, with whatever else its owner has done in it. Those that are read
// with a message come after it into the dead transaction: only the first is worth a line.
func (u *unitOfWork) rollBack(msg *message.Message, with uow.Joined, ran bool, cause error) error {
	if with.Abandon == nil {
		return fmt.Errorf("%w: the joined transaction is of no use any more, its owner must begin a fresh one: %w", inbox.ErrInterrupted, cause)
	}
	_ = with.Abandon() // it fails where the transaction is over already
	text := "the joined transaction is of no use any more and is rolled back; the message will be delivered again in a fresh one"
	fields := u.fields(msg).Add(watermill.LogFields{"err": inbox.Clean(cause.Error(), shortErrorLength)})
	if ran {
		u.cfg.Logger.Info("WARNING: "+text, fields)
	} else {
		u.cfg.Logger.Debug("Not handled: "+text, fields)
	}
	return fmt.Errorf("%w: %w: %w", inbox.ErrInterrupted, errRolledBack, cause)
}

// rollBackAt rolls the joined transaction back at a moment when its handler should have given up long ago, so
// that the owner does not commit, at its deadline, what such a handler has done by then. stop tells
// whether that has happened.
func (u *unitOfWork) rollBackAt(late time.Time, msg *message.Message, with uow.Joined) (stop func() (rolledBack bool)) {
	if with.Abandon == nil || time.Until(late) <= 0 { // there is no deadline, or too little time to begin
		return func() bool { return false }
	}
	interrupt := with.Interrupt
	if interrupt == nil {
		interrupt = with.Abandon
	}
	fields := u.fields(msg)
	var done sync.WaitGroup
	done.Add(1)
	timer := time.AfterFunc(time.Until(late), func() {
		defer done.Done()
		u.cfg.Logger.Error("Handler goes on although its context has ended, and the transport is about to commit; the joined transaction is rolled back. Let the handler heed its context", context.DeadlineExceeded, fields)
		_ = interrupt()
	})
	return sync.OnceValue(func() bool {
		if timer.Stop() {
			return false
		}
		done.Wait()
		return true
	})
}
