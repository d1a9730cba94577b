package router

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file makes a handler's stored messages count toward the concurrency that the application has
// chosen for its subscriber.

// inFlightSetting records how the application has chosen a subscriber's concurrency.
type inFlightSetting struct {
	parallel  int  // the argument of Parallel, or 0
	isDefault bool // the subscriber has reported that its InFlight is a default
}

// recordDefaultInFlight records that the subscriber's in-flight limit is a default. The application has not chosen
// it, so concurrencyLimit does not apply it to stored messages. A call after Subscribe has returned is ignored. It
// implements [broker.Handshake.OnDefaultInFlight].
func (s *subscription) recordDefaultInFlight() {
	if !s.request.returned.Load() {
		s.request.spec.inFlight.isDefault = true
	}
}

// defaultWorkers is the default of Config.Accepted.Workers. If concurrencyLimit is lower, the inbox's subscriber
// starts only that many workers.
const defaultWorkers = 8

// concurrencyLimit returns how many messages may run at a time, counting those from the broker and those from the
// inbox. It returns 0 if the two sources share no limit.
//
// An application that sets InFlight or Parallel limits its handler, so retries and replays count too. A subscriber's
// default limit does not apply to them.
func (h *handler) concurrencyLimit() int {
	p := &h.plan
	setting := p.spec.inFlight
	chosenByApplication := !setting.isDefault || p.spec.cfg.Transport.InFlight > 0

	switch {
	case p.transport.ReadsInbox:
		// Each subscription of Parallel has its own workers, so only this limit restricts the handler to n messages.
		return setting.parallel
	case !p.receivesStored:
		return 0
	case h.router.cfg.Accepted.Workers != 0: // stored messages have a separate limit
		return 0
	case p.spec.cfg.Joiner != nil:
		// A message from the broker would wait in its subscriber's transaction, whose connection and
		// locks the running retry may need.
		return 0
	case setting.parallel > 0:
		return max(setting.parallel, p.transport.InFlight)
	case p.transport.DeclaresInFlight && chosenByApplication:
		return p.transport.InFlight
	}

	return 0
}

// limiter makes messages from the inbox share a concurrency limit with those from the broker. Messages
// start in the order of their arrival, so neither source can starve the other.
//
// A message has a slot only during a run of its handler. A delivery that waits for a backoff or for its
// ordering key therefore cannot block the retry that it waits for.
type limiter struct {
	limit int

	mu               sync.Mutex
	running          int            // the occupied slots
	runningFromInbox int            // the slots that messages from the inbox occupy
	waiting          []*slotRequest // oldest first
}

// slotRequest is a message that waits for a slot.
type slotRequest struct {
	fromInbox bool          // the message comes from the inbox
	granted   chan struct{} // closed when the message has a slot
}

// stage is the middleware that occupies a slot while next runs.
func (l *limiter) stage(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		fromInbox := delivery.RouteIn(msg.Context()).FromInbox
		began := time.Now()

		if err := l.acquire(msg.Context(), fromInbox); err != nil {
			return nil, fmt.Errorf("%w while the message waited for the handler's in-flight limit: %w", inbox.ErrInterrupted, err)
		}
		defer l.release(fromInbox)

		if !fromInbox {
			return next(msg)
		}

		// The inbox's subscriber needs to know about the wait. InFlightWait keeps it from blaming the handler for a
		// timeout if the wait has used up much of the time. RecordStart records that the handler begins, which ends the
		// period in which the message can be canceled. If RecordStart fails, the handler must not run.
		if s := delivery.StoredOf(msg); s != nil {
			s.InFlightWait.Add(int64(time.Since(began)))
			if s.RecordStart != nil {
				if err := s.RecordStart(); err != nil {
					return nil, fmt.Errorf("%w before the handler started: %w", inbox.ErrInterrupted, err)
				}
			}
		}

		return next(msg)
	}
}

// acquire waits for a slot until ctx is canceled. After an error, the caller has no slot.
func (l *limiter) acquire(ctx context.Context, fromInbox bool) error {
	l.mu.Lock()
	if len(l.waiting) == 0 && l.tryAcquire(fromInbox) {
		l.mu.Unlock()
		return nil
	}

	r := &slotRequest{fromInbox: fromInbox, granted: make(chan struct{})}
	l.waiting = append(l.waiting, r)
	l.mu.Unlock()

	select {
	case <-r.granted:
		return nil
	case <-ctx.Done():
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if i := slices.Index(l.waiting, r); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
	} else {
		// The slot was granted just as ctx was canceled, so free it again.
		l.addRunning(fromInbox, -1)
	}

	// This request may have blocked later ones, as the head of the queue or with its slot.
	l.grantWaiting()
	return ctx.Err()
}

// release frees a slot, and starts the waiting messages that now fit.
func (l *limiter) release(fromInbox bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.addRunning(fromInbox, -1)
	l.grantWaiting()
}

// tryAcquire occupies a slot if one is free, and reports whether it did.
// The caller holds l.mu.
//
// While no stored message runs, a message from the broker always gets a slot. Each subscription of Parallel can
// deliver several partitions, so the broker alone can exceed the limit, and the limiter must not reduce that
// concurrency.
func (l *limiter) tryAcquire(fromInbox bool) bool {
	onlyFromBroker := !fromInbox && l.runningFromInbox == 0
	if l.running >= l.limit && !onlyFromBroker {
		return false
	}

	l.addRunning(fromInbox, 1)
	return true
}

// addRunning adds n to the occupied slots. The caller holds l.mu.
func (l *limiter) addRunning(fromInbox bool, n int) {
	l.running += n
	if fromInbox {
		l.runningFromInbox += n
	}
}

// grantWaiting starts the waiting messages for which there are slots. The caller holds l.mu.
func (l *limiter) grantWaiting() {
	for len(l.waiting) > 0 && l.tryAcquire(l.waiting[0].fromInbox) {
		close(l.waiting[0].granted)
		l.waiting = slices.Delete(l.waiting, 0, 1)
	}
}
