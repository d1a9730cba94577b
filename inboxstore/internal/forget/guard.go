package forget

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file decides when ForgetProcessed may delete a consumer's inbox rows. An operator
// does that to rebuild a projection, and then rewinds the broker and empties the projection. No handler may run
// meanwhile. If one committed after the deletion, its new inbox row would make the rebuild skip that message. If
// its row were deleted but its writes remained, the rebuild would apply the message twice.

// ErrConsumerRunning means that the consumer may be handling messages.
var ErrConsumerRunning = errors.New("the consumer may be running")

var (
	errProcessedMeanwhile = fmt.Errorf("%w: it has processed a message in the meantime; stop all its processes and try again", ErrConsumerRunning)
	errStillHandling      = fmt.Errorf("a handler or another transaction has not finished; try again when it has, or when its lease has expired: %w", inbox.ErrInFlight)
)

const (
	// pausePropagation is the time after which no handler of a paused consumer starts.
	pausePropagation = 5 * time.Second
	// maxHandlerWait limits the wait for the transactions of running handlers.
	maxHandlerWait = time.Minute
)

// validateForget returns the error for an invalid argument.
func validateForget(ctx context.Context, work *uow.UnitOfWork, consumer string) error {
	switch {
	case rowformat.IsDeadHookConsumer(consumer):
		return wrapForget(consumer, errors.New("the records of dead hooks cannot be forgotten; use the name from the handler's plan in the log"))
	case sqlrun.InTransaction(ctx, work):
		return wrapForget(consumer, errors.New("the context carries a transaction, but each chunk needs its own; call ForgetProcessed outside handlers and UnitOfWork.Do"))
	}

	return nil
}

func wrapForget(consumer string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("inboxstore: forget consumer %q: %w", consumer, err)
}

// forgetGuard checks that a consumer starts no handler.
type forgetGuard struct {
	consumer   string
	pauses     pauses.Source
	observers  *runningConsumers                                   // the consumers that run in this process
	now        func(context.Context) (time.Time, error)            // the clock of the pauses
	heartbeats func(context.Context) ([]activity.Heartbeat, error) // of all routers

	propagatedPause time.Time // the start of the pause that has reached all routers, or zero
}

func (s *Forgetter) forgetGuard(consumer string) *forgetGuard {
	return &forgetGuard{
		consumer:   consumer,
		pauses:     s.pauses,
		observers:  &s.observers,
		now:        s.retention.Now,
		heartbeats: s.routers.Read,
	}
}

// awaitPausedOrStopped returns [ErrConsumerRunning] unless the consumer is paused or stopped. A pause takes
// pausePropagation to reach all routers, so it waits until the pause is that old.
//
// It remembers that pause in g.propagatedPause, so later calls do not wait again, and fail if the consumer has been
// resumed.
func (g *forgetGuard) awaitPausedOrStopped(ctx context.Context) error {
	for {
		list, err := g.pauses.Pauses(ctx)
		if err != nil {
			return err
		}

		pause, paused := pauses.Find(list, g.consumer)
		switch {
		case !paused && !g.propagatedPause.IsZero():
			return fmt.Errorf("%w: it was resumed; pause it and try again", ErrConsumerRunning)
		case !paused:
			return g.requireStopped(ctx)
		case !pause.Until.IsZero(): // the consumer could resume before the operator has finished the rebuild
			return fmt.Errorf("%w: its pause has an end; pause it without an end and try again", ErrConsumerRunning)
		case pause.Since.Equal(g.propagatedPause):
			return nil
		}

		now, err := g.now(ctx)
		if err != nil {
			return err
		}

		// Sleep for the rest of pausePropagation. min limits the wait if the pause's start is ahead of the clock.
		if !timeutil.Sleep(ctx, min(pausePropagation, pausePropagation-now.Sub(pause.Since))) {
			return ctx.Err()
		}

		// The loop reads the pauses again, because the consumer may have been resumed during the wait.
		g.propagatedPause = pause.Since
	}
}

// requireStopped returns [ErrConsumerRunning] if this process runs the consumer, or if a live heartbeat lists
// it.
func (g *forgetGuard) requireStopped(ctx context.Context) error {
	// The errors below advise a pause only for brokers other than Kafka, which rejects a rewind while the consumer is
	// paused but still connected.
	if g.observers.include(g.consumer) {
		return fmt.Errorf("%w: this process runs it; close its router, or pause it unless it reads from Kafka", ErrConsumerRunning)
	}

	list, err := g.heartbeats(ctx)
	if err != nil {
		return err
	}

	for _, h := range list {
		if h.Live() && slices.Contains(h.Consumers, g.consumer) {
			return fmt.Errorf("%w: host %q reported it %s ago; stop it and wait %s, or pause it unless it reads from Kafka",
				ErrConsumerRunning, h.Host, h.Age.Round(time.Second), activity.HeartbeatExpiry)
		}
	}

	return nil
}

// awaitHandlers polls, with a growing delay, until running returns false. It returns errStillHandling if that takes
// longer than maxHandlerWait.
func awaitHandlers(ctx context.Context, running func() (bool, error)) error {
	deadline := time.Now().Add(maxHandlerWait)
	delays := timeutil.Backoff(time.Millisecond, pauses.CheckInterval)
	for {
		stillRunning, err := running()
		if err != nil {
			return err
		}
		if !stillRunning {
			return nil
		}

		if time.Now().After(deadline) {
			return errStillHandling
		}
		if !timeutil.Sleep(ctx, delays.NextBackOff()) {
			return ctx.Err()
		}
	}
}

// runningConsumers records which consumers run in this process. Heartbeats cannot show that in a router's first
// seconds, or on a test's private database. A router calls Observe with a function that lists its consumers, and this type holds that
// function until the observation stops. The zero value is ready to use.
type runningConsumers struct {
	mu    sync.Mutex
	funcs map[*func() []string]bool // a set of pointers, because functions cannot be map keys
}

// addUntilStop registers consumers, and replaces *stop with a function that also removes the registration. Observe
// defers the call, so that it wraps the stop function that Observe returns.
func (o *runningConsumers) addUntilStop(stop *func(), consumers func() []string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.funcs == nil {
		o.funcs = map[*func() []string]bool{}
	}

	o.funcs[&consumers] = true
	inner := *stop
	*stop = func() {
		inner()
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.funcs, &consumers)
	}
}

// include reports whether a registered function lists the consumer. It calls the functions without the lock.
func (o *runningConsumers) include(consumer string) bool {
	o.mu.Lock()
	funcs := slices.Collect(maps.Keys(o.funcs))
	o.mu.Unlock()
	return slices.ContainsFunc(funcs, func(f *func() []string) bool {
		return slices.Contains((*f)(), consumer)
	})
}
