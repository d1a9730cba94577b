package routertest

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// step is one delivery from the broker, or one claim from a queue. It runs in a separate goroutine,
// so that the harness can continue while the router holds the message for a backoff.
type step struct {
	name        string // describes the step in the error after a timeout
	clock       *clock
	rehearser   *rehearser
	batchClosed <-chan struct{} // closed when no more messages will join this step's batch
	batched     chan struct{}   // receives when the message is queued for a batch handler
	holds       chan hold       // receives when the router begins to hold the message
	done        chan struct{}   // closed when the step's function has returned
	err         error           // set before done is closed

	// Only the test's goroutine uses these fields.
	doneOrHeld bool         // the step is done or held
	hold       hold         // the latest value from holds
	holdEnd    int64        // the end of the hold, on the harness's clock
	onDone     func() error // optional; awaitStep calls it when the step is done, and returns its result instead of err

	mu         sync.Mutex         // guards deliveries, to which the handlers' goroutines append
	deliveries []recordedDelivery // the deliveries that awaitStep has not recorded yet
}

// hold is the wait of an unacked message for its backoff. The harness ends it by closing wake.
type hold struct {
	delay time.Duration
	wake  chan struct{}
}

// recordedDelivery is a delivery that has reached the application's middlewares.
type recordedDelivery struct {
	id       messageKey
	delivery *delivery.Delivery
}

// messageKey identifies a message as one handler receives it. All deliveries of the message to that handler have
// the same key, so the outcome of a retry replaces that of the failure in [callOutcomes].
type messageKey struct{ handler, topic, uuid string }

// messageKeyOf returns the key of a message that the router is passing to a handler.
func messageKeyOf(msg *message.Message) messageKey {
	return messageKey{
		handler: message.HandlerNameFromCtx(msg.Context()),
		topic:   message.SubscribeTopicFromCtx(msg.Context()),
		uuid:    msg.UUID,
	}
}

func (id messageKey) String() string {
	return fmt.Sprintf("handler %q, topic %q, message %q", id.handler, id.topic, id.uuid)
}

// startStep starts fn as a step. The context of fn has the values of parent, and is canceled when fn
// returns or the test ends.
//
// The context also carries the step, so that the library calls the step's methods instead of using real timers.
// name describes the step in errors. The caller closes batchClosed when no more messages will join the step's
// batch.
func (h *Harness) startStep(
	parent context.Context, name string, batchClosed <-chan struct{}, fn func(context.Context) error,
) *step {
	s := &step{
		name:        name,
		clock:       h.clock,
		rehearser:   &h.rehearser,
		batchClosed: batchClosed,
		batched:     make(chan struct{}, 1),
		holds:       make(chan hold, 1),
		done:        make(chan struct{}),
	}

	ctx, cancel := context.WithCancel(testhook.With[testhook.Step](parent, s))
	go func() {
		defer close(s.done)
		defer cancel()

		stopWatchingTest := context.AfterFunc(h.ctx, cancel)
		defer stopWatchingTest()

		s.err = fn(ctx)
	}()

	return s
}

// awaitStep waits until s is done or held, and then records its deliveries in h.outcomes. It adds a held step to
// h.heldSteps. For a step that is done, it calls onDone, or else returns the step's error.
//
// If the optional channel stopWaiting receives first, awaitStep returns while s is still running. startBatch needs
// that, because a message that is queued for a batch cannot finish until the rest of the batch is sent.
func (h *Harness) awaitStep(s *step, stopWaiting <-chan struct{}) error {
	// An earlier call has already found the step done or held, and has recorded its deliveries.
	if s.doneOrHeld {
		return nil
	}

	done := false
	select {
	case <-stopWaiting:
		return nil
	case s.hold = <-s.holds:
		s.holdEnd = h.clock.after(s.hold.delay)
		h.heldSteps = append(h.heldSteps, s)
	case <-s.done:
		done = true
	case <-time.After(h.timeout):
		h.timedOut = true // so that stopRouter does not wait for the blocked handler
		return fmt.Errorf("%s did not finish within %s; check that the handler writes through uow.Tx, because a write on the pool can wait for the handler's own transaction, or raise Config.CloseTimeout if it needs more time\n\n%s",
			s.name, h.timeout, handlerStacks())
	}

	s.doneOrHeld = true

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, r := range s.deliveries {
		h.outcomes.record(r)
	}

	s.deliveries = nil

	switch {
	case !done:
		return nil
	case s.onDone != nil:
		return s.onDone()
	}

	return s.err
}

// recordDeliveries is a middleware that records each delivery in its step. The harness reads the outcome
// later, because stages outside this middleware can change it.
func recordDeliveries(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		if s, ok := testhook.In[testhook.Step](ctx).(*step); ok {
			r := recordedDelivery{id: messageKeyOf(msg), delivery: delivery.FromContext(ctx)}

			s.mu.Lock()
			if !slices.Contains(s.deliveries, r) { // immediate retries belong to the same delivery
				s.deliveries = append(s.deliveries, r)
			}
			s.mu.Unlock()
		}

		return next(msg)
	}
}

// Hold reports a backoff to the harness, and waits until the harness's clock has passed it. It implements
// testhook.Step.
//
// It returns false if ctx is canceled or ending, the signal for the end of the subscription, is closed first.
func (s *step) Hold(ctx context.Context, d time.Duration, ending <-chan struct{}) bool {
	wake := make(chan struct{})

	select {
	case s.holds <- hold{delay: d, wake: wake}:
	case <-ctx.Done():
		return false
	case <-ending:
		return false
	}

	select {
	case <-wake:
		return true
	case <-ctx.Done():
		return false
	case <-ending:
		return false
	}
}

// Scheduled tells the clock the exact delay of a stored retry. It implements testhook.Step.
//
// The clock could otherwise only estimate the delay from the row's due_at.
func (s *step) Scheduled(consumer, messageID string, d time.Duration) {
	s.clock.backoffs.Store(retryID{consumer: consumer, messageID: messageID}, d)
}

// Batched tells the harness that it can send the batch's next message. It implements testhook.Step.
//
// The batch handler collects messages until the returned channel is closed, instead of waiting for a timer.
func (s *step) Batched() <-chan struct{} {
	// Signal without blocking. The channel has room for one signal, and only startBatch waits for it.
	select {
	case s.batched <- struct{}{}:
	default:
	}
	return s.batchClosed
}

// BeforeCommit lets a rehearsal interrupt a leased handler's call of Do. It implements testhook.Step.
func (s *step) BeforeCommit(ctx context.Context) {
	if r := s.rehearser.rehearsalOf(delivery.FromContext(ctx)); r != nil {
		r.beforeDoCommits(ctx)
	}
}

// handlerStacks returns the stacks of the goroutines that are handling messages.
//
// It recognizes them by a frame of the stages, which surround every handler.
func handlerStacks() string {
	buf := make([]byte, 1<<20) // runtime.Stack truncates what does not fit
	const allGoroutines = true
	n := runtime.Stack(buf, allGoroutines)

	stacks := strings.Split(string(buf[:n]), "\n\n")
	stacks = slices.DeleteFunc(stacks, func(stack string) bool {
		return !strings.Contains(stack, introspect.ModulePath+"/internal/stage/")
	})

	return strings.Join(stacks, "\n\n")
}

// Now returns the time on the harness's clock. It implements testhook.Step.
//
// Package throttle computes its rates from this time, so that Advance refills them.
func (s *step) Now() time.Time { return time.UnixMicro(s.clock.databaseStart + s.clock.now) }

// Refills tells the clock when a throttled queue can start another message. It implements testhook.Step.
//
// Advance stops at that time. The waiting rows are already due, so nothing else would cause a claim then.
func (s *step) Refills(queue string, d time.Duration) {
	s.clock.refills.Store(queue, s.clock.after(d))
}
