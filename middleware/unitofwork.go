package middleware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// UnitOfWorkConfig configures [UnitOfWork].
type UnitOfWorkConfig struct {
	// Retries is how often a serialization failure, a deadlock or a busy database is answered by
	// a fresh transaction before it is an error like any other. Default: 10. A handler's wait for a row that MySQL or MariaDB has
	// ended is answered so twice at most.
	Retries int
	// WaitInitial and WaitMax bound the pause between two tries while the database is away. It
	// doubles, with jitter. Defaults: 1 s and 5 s.
	WaitInitial, WaitMax time.Duration
	// Closing, when it is closed, ends the waiting for a database that is away. Default: none,
	// the delivery's context alone ends it.
	Closing <-chan struct{}
	// Joiner finds the transaction with which the transport delivers a message; the handler then
	// works in that one, behind a savepoint, and the transport commits it. It belongs together with
	// [Abandoned]. Default: none, every delivery has a transaction of its own, whatever its context
	// carries.
	Joiner uow.Joiner
	// Logger is told when the database is away. Default: none.
	Logger watermill.LoggerAdapter
	// Consumer names the consumer in log lines. Default: the name of Watermill's handler.
	Consumer func(*message.Message) string
}

func (c *UnitOfWorkConfig) setDefaults() {
	c.Retries = cmp.Or(c.Retries, 10)
	c.WaitInitial = cmp.Or(c.WaitInitial, time.Second)
	c.WaitMax = cmp.Or(c.WaitMax, 5*time.Second)
	c.Logger = cmp.Or[watermill.LoggerAdapter](c.Logger, watermill.NopLogger{})
	if c.Consumer == nil {
		c.Consumer = defaultConsumer
	}
}

const (
	pingTimeout = 5 * time.Second
	// lostConnections is how often in a row a transaction may lose its connection, while the
	// database answers others, before that is put down to the handler: one that idles longer than
	// the server lets a transaction idle loses it every time.
	lostConnections = 3
	logEvery        = 10 * time.Second
)

// UnitOfWork runs the handler in a transaction of work, which it commits when the handler succeeds
// and rolls back when it fails, panics or lets its context end. The message's context carries the
// transaction and is put back on the way out.
//
// While the database is unreachable or read-only it holds the delivery and tries again, until the
// delivery's context ends or Closing does; the error is then [inbox.ErrInterrupted]. A delivery whose
// message another one has is held for as long as the inbox waits for that, before it is [inbox.ErrInFlight].
func UnitOfWork(work *uow.UnitOfWork, cfg UnitOfWorkConfig) message.HandlerMiddleware {
	cfg.setDefaults()
	u := &unitOfWork{work: work, cfg: cfg}
	return func(next message.HandlerFunc) message.HandlerFunc {
		return reported(func(msg *message.Message) ([]*message.Message, error) {
			return u.handle(msg, next)
		})
	}
}

type unitOfWork struct {
	work   *uow.UnitOfWork
	cfg    UnitOfWorkConfig
	logged atomic.Pointer[time.Time] // when the last line about an absent database was written
}

func (u *unitOfWork) handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	var pause *backoff.ExponentialBackOff // made when it is needed, which is hardly ever
	ctx := msg.Context()
	if u.cfg.Joiner != nil {
		if with, ok := u.cfg.Joiner(ctx); ok {
			return u.joined(msg, with, next)
		}
	}
	asDelivered, succeeded := delivery.Capture(msg), false
	defer func() {
		if !succeeded {
			asDelivered.Restore(msg) // for the retry policy's next try, and for the dead-letter path
		}
	}()
	for lost := 0; ; {
		began, taken := time.Now(), inFlightError{}
		produced, ran, err := u.once(ctx, msg, asDelivered, next)
		ended := ctx.Err() != nil // read once, so that the cases below agree
		switch {
		case err == nil:
			succeeded = true
			return produced, nil
		case ended && !ran:
			return nil, u.cfg.expired(msg, "before the transaction began", err)
		case errors.As(err, &taken):
			timeutil.Sleep(ctx, taken.hold-time.Since(began), u.cfg.Closing) // else the broker would bring it again and again
			return nil, err
		case ended, unusable(err), inbox.Transient(err) && !errors.Is(err, inbox.ErrStore):
			return nil, err
		}
		away, answers := u.away(ctx, err)
		if !away {
			return nil, err
		}
		if ran && answers && !dialect.DiskFailure(err) {
			if lost++; lost >= lostConnections {
				return nil, fmt.Errorf("the transaction was lost %d times while the database answers others; does the handler idle in it, or write past its rights?: %w", lost, err)
			}
		}
		if pause == nil {
			pause = backoff.NewExponentialBackOff()
			pause.InitialInterval, pause.MaxInterval, pause.Multiplier = u.cfg.WaitInitial, u.cfg.WaitMax, 2
		}
		asDelivered.Restore(msg)
		if !u.wait(ctx, msg, pause.NextBackOff(), err) {
			return nil, fmt.Errorf("%w while the database was away: %w", inbox.ErrInterrupted, err)
		}
	}
}

// once handles the message in one transaction, and reports whether a handler ran. An in-process
// broker may hand on the publisher's context together with its transaction, which is not this
// delivery's: hence Detach.
func (u *unitOfWork) once(ctx context.Context, msg *message.Message, asDelivered delivery.Snapshot, next message.HandlerFunc) (produced []*message.Message, ran bool, err error) {
	defer msg.SetContext(ctx)
	tries := 0
	try := func(ctx context.Context) error {
		if tries++; tries > 1 {
			asDelivered.Restore(msg)
		}
		if tries == 2 {
			u.cfg.Logger.Info("The transaction met another one and is tried again; if this repeats, the handler may be writing past the transaction of uow.Tx", u.fields(msg))
		}
		msg.SetContext(ctx)
		produced, err = next(msg)
		return unlessNacked(msg, err)
	}
	err = u.work.Do(uow.Detach(ctx), try, uow.Retry(u.cfg.Retries))
	for waits := 0; waits < min(lockWaits, u.cfg.Retries) && u.waited(err); waits++ {
		err = u.work.Do(uow.Detach(ctx), try, uow.Retry(u.cfg.Retries))
	}
	if err != nil {
		return nil, tries > 0 && !errors.Is(err, inbox.ErrStore), err
	}
	return produced, true, nil
}

// lockWaits is how often a handler runs anew after a wait for a lock, which takes long.
const lockWaits = 2

// waited reports whether the handler has waited for a row until MySQL or MariaDB ended that, which bound every wait. On the other databases
// the bound is the handler's own.
func (u *unitOfWork) waited(err error) bool {
	return err != nil && u.work.Dialect().Stepwise() && u.work.Class(err) == dialect.LockTimeout
}

// away reports whether err came from a database that was away, and if so, whether it answers others
// although this transaction was lost.
func (u *unitOfWork) away(ctx context.Context, err error) (away, answers bool) {
	var op *uow.OpError
	failed := errors.As(err, &op) && op.Work == u.work
	if errors.Is(err, inbox.ErrStore) || failed && op.Op == "begin" {
		return true, false // the handler has not run
	}
	lost := failed && dialect.Connection(op.Err) || u.work.Dialect().Classify(err) == dialect.Infrastructure
	ping, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	pinged := u.work.Ping(ping)
	// A ping that waited in vain for a connection of a busy pool says nothing about the database.
	answers = pinged == nil || errors.Is(pinged, context.DeadlineExceeded)
	return lost || !answers, answers
}

func (u *unitOfWork) fields(msg *message.Message) watermill.LogFields {
	return watermill.LogFields{
		"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
		"consumer":     u.cfg.Consumer(msg),
	}
}

func (u *unitOfWork) wait(ctx context.Context, msg *message.Message, delay time.Duration, err error) bool {
	now := time.Now()
	if last := u.logged.Load(); (last == nil || now.Sub(*last) > logEvery) && u.logged.CompareAndSwap(last, &now) {
		text := "Database is away, the delivery is held and tried again; nothing is lost or counted"
		if u.work.Class(err) == dialect.Missing {
			text = "Tables are missing, the delivery is held and tried again; run the migrations (an in-memory SQLite is one database per connection)"
		}
		u.cfg.Logger.Error(text, err, u.fields(msg).Add(watermill.LogFields{"next_try_in": delay.String()}))
	}
	return timeutil.Sleep(ctx, delay, u.cfg.Closing)
}
