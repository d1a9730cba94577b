package pipeline

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// The application's middlewares can replace or drop an error. Watermill's Retry returns the context's
// error, and its CircuitBreaker returns its own. Whether a failure counts is therefore decided from
// [delivery.Delivery.LastRun], which is recorded inside those middlewares.

// errHidden marks an interruption that the application's middlewares have not returned. The message
// stays unacked and runs again; see [Stages.awaitRedelivery].
var errHidden = fmt.Errorf("%w", inbox.ErrInterrupted)

// interrupted reports whether a run ended in an outage, a wait for the pool or a canceled delivery.
func interrupted(err error) bool {
	return inbox.Transient(err) && !errors.Is(err, ErrNacked) && (errors.Is(err, inbox.ErrInterrupted) || errors.Is(err, inbox.ErrStore))
}

// endRun records the error of a run, and returns it as the application's middlewares receive it.
func endRun(ctx context.Context, d *delivery.Delivery, err error) error {
	switch {
	case inbox.Transient(err):
	case ctx.Err() != nil && d.Interrupted() && !errors.Is(err, delivery.ErrAckDeadline):
		err = fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
	case errors.Is(err, context.Canceled):
		err = blamed{err} // middleware.ShouldDeadLetter takes any other cancellation for a shutdown
	}
	err = Excuse(err)
	d.FailRun(err)
	return err
}

// Outages holds the time of the latest interrupted run of a router's handlers, which can share a
// circuit breaker. The zero value is ready to use.
type Outages struct{ latest atomic.Pointer[time.Time] }

// recoveryLimit is how long after an outage a middleware's rejection may not count. Without a limit, a
// message that a middleware always rejects would block an ordered subscriber.
const recoveryLimit = 5 * time.Minute

// recovery tracks whether a handler has recovered from the latest outage. Until a message has passed its
// middlewares again, a circuit breaker among them may be open because of that outage.
type recovery struct {
	outages *Outages
	passed  atomic.Pointer[time.Time] // the latest outage before a run that was not interrupted
}

// pending returns the latest outage, or nil if the handler has recovered from it.
func (r *recovery) pending() *time.Time {
	if latest := r.outages.latest.Load(); latest != r.passed.Load() {
		return latest
	}
	return nil
}

// verdict returns the result of the application's middlewares, which have returned err. before is the
// result of pending from before they ran.
func (r *recovery) verdict(d *delivery.Delivery, msg *message.Message, before *time.Time, err error) error {
	ran, inner := d.LastRun()
	switch {
	case interrupted(inner):
		now := time.Now()
		r.outages.latest.Store(&now)
	case ran && before != nil && before == r.outages.latest.Load():
		r.passed.Store(before)
	}
	switch {
	case err == nil && interrupted(inner) && msg.Metadata[wm.ReasonForPoisonedKey] == "": // a poison queue would get a copy per run
		return fmt.Errorf("%w, and a middleware dropped the error: %w", errHidden, inner)
	case err == nil:
		return nil
	case inbox.Transient(inner) && inbox.Transient(err):
		return err
	case interrupted(inner):
		return fmt.Errorf("%w, and the middlewares returned %q: %w", errHidden, err, inner)
	case inbox.Transient(inner):
		return fmt.Errorf("the middlewares returned %q: %w", err, inner)
	}
	if err = blameMiddlewares(d, err); !ran && !inbox.Transient(err) && !IsPermanent(err) && (recent(before) || recent(r.pending())) {
		return fmt.Errorf("%w: a middleware rejected the message after an outage: %s", errHidden, err)
	}
	return err
}

func recent(outage *time.Time) bool { return outage != nil && time.Since(*outage) < recoveryLimit }
