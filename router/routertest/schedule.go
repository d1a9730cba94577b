package routertest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file decides what runs next. The harness runs one step at a time: a delivery from its broker, or a claim
// from the outbox or an inbox queue. After each step, it reads the tables to find what has become due.
//
// The backlog has the broker's messages that a handler has not acked. A step is held while the router keeps its
// message unacked for a backoff. It continues when the harness's clock reaches the end of that backoff.

// maxNacks is how many times a nacked message is delivered before it waits for Advance.
//
// The broker redelivers immediately, so without this limit a handler that always nacks would never let a call return.
const maxNacks = 25

// These limits stop endless loops. Tests lower them.
var (
	// maxRounds limits a chain of messages in which each causes the next without a delay.
	maxRounds = 1000
	// maxDeliveries limits one call. It stops loops that grow exponentially or include delays.
	maxDeliveries = 10_000
)

// pendingMessage is a broker message that a handler has not acked.
type pendingMessage struct {
	sub      *subscription
	msg      *message.Message
	inFlight bool // a delivery has begun, and has not ended; it may be held for a backoff
	nacks    int  // the deliveries without an ack since the last Advance
}

// enqueue adds msg to the backlog once for each handler of topic.
func (h *Harness) enqueue(topic string, msg *message.Message) {
	for _, sub := range h.broker.subscriptionsTo(topic) {
		h.backlog = append(h.backlog, &pendingMessage{sub: sub, msg: msg})
	}
}

// advance moves the clock forward by d. It stops at each due time on the way, and runs what is due there.
func (h *Harness) advance(d time.Duration) error {
	// Messages that have reached maxNacks are delivered again.
	for _, p := range h.backlog {
		p.nacks = 0
	}

	end := h.clock.after(d)
	for {
		if err := h.runUntilIdle(); err != nil {
			return err
		}
		if h.clock.now == end {
			return nil
		}

		timedPauses, err := h.readTimedPauses()
		if err != nil {
			return err
		}

		// Find the next event: a due row, a refilled rate, the end of a pause or backoff, or the tick of a recurring
		// message.
		next := h.clock.nextDueTime(end)
		for _, p := range timedPauses {
			next = min(next, h.clock.after(p.remaining))
		}
		for _, s := range h.heldSteps {
			next = min(next, s.holdEnd)
		}
		for _, s := range h.queues.allSchedules() {
			next = min(next, s.nextTick)
		}

		for _, p := range timedPauses {
			if err := p.table.Age(h.ctx, p.name, time.Duration(next-h.clock.now)*time.Microsecond); err != nil {
				return err
			}
		}
		if err := h.clock.advanceTo(h.ctx, next); err != nil {
			return err
		}
	}
}

// runUntilIdle runs rounds until nothing is left to do at the current time. Each round handles the
// messages that the previous round has produced.
func (h *Harness) runUntilIdle() error {
	if err := h.checkDeliveryLimitAndSync(); err != nil {
		return err
	}

	// Each phase reports whether it has run anything. If one has, it may have produced work for the others.
	phases := []func() (ran bool, err error){h.resumeHeld, h.sendTicks, h.claimDue, h.deliverBacklog}
	for range maxRounds {
		ranAny := false
		for _, phase := range phases {
			ran, err := phase()
			if err != nil {
				return err
			}
			ranAny = ranAny || ran
		}

		if !ranAny {
			return nil
		}
	}

	return fmt.Errorf("endless loop: the handlers still produce messages after %d rounds (last: %s); check for a handler that publishes to its own topic, directly or through other handlers",
		maxRounds, h.outcomes.lastMessage)
}

// checkDeliveryLimitAndSync runs after each step. It fails if the call has exceeded maxDeliveries,
// which stops an endless loop even in the middle of a round. It then syncs the clock, which reads the unfinished rows,
// and rewrites their due_at so that a claim finds exactly the rows that are due on the harness's clock.
func (h *Harness) checkDeliveryLimitAndSync() error {
	if h.outcomes.deliveries > maxDeliveries {
		return fmt.Errorf("endless loop: one call has made more than %d deliveries (last: %s); check for unlimited retries and for handlers that publish in a cycle, or split the work into several calls",
			maxDeliveries, h.outcomes.lastMessage)
	}
	return h.clock.sync(h.ctx)
}

// awaitAndSync waits until the steps are done or held, and then syncs the clock with the rows that they have written.
func (h *Harness) awaitAndSync(steps ...*step) error {
	for _, s := range steps {
		// A nil channel never ends the wait early.
		if err := h.awaitStep(s, nil); err != nil {
			return err
		}
	}
	return h.checkDeliveryLimitAndSync()
}

// resumeHeld continues the deliveries whose backoff has ended, and removes them from h.heldSteps. It searches the list
// again after each, because a delivery that fails again returns to the list.
func (h *Harness) resumeHeld() (ran bool, err error) {
	for {
		i := slices.IndexFunc(h.heldSteps, func(s *step) bool { return s.holdEnd <= h.clock.now })
		if i < 0 {
			return ran, nil
		}

		s := h.heldSteps[i]
		h.heldSteps = slices.Delete(h.heldSteps, i, i+1)

		// The step runs again, so awaitAndSync must wait for it. Closing wake ends its wait in [step.Hold].
		s.doneOrHeld = false
		ran = true
		close(s.hold.wake)

		if err := h.awaitAndSync(s); err != nil {
			return ran, err
		}
	}
}

// claimDue publishes the due outbox rows, and delivers the due inbox rows.
func (h *Harness) claimDue() (ran bool, err error) {
	// A batch handler collects messages until this channel is closed. It is closed from the start, so each stored
	// message runs immediately, as a batch of one.
	batchClosed := make(chan struct{})
	close(batchClosed)

	blocked := map[string]bool{} // queues whose due rows wait for their ordering keys or a handler
	for _, r := range h.clock.dueRows() {
		// The list was made before the loop, so an earlier claim may have finished or postponed this row.
		if blocked[r.queue] || !h.clock.isDue(r) {
			continue
		}

		name := fmt.Sprintf("a stored message of consumer %q", rowformat.Consumer(r.queue))
		if r.queue == outboxQueue {
			name = "the outbox forwarder"

			// A forwarder's claim usually resumes at the due time where the last claim stopped, and can miss a row
			// whose due_at the clock has rewritten. WakeUp makes the next claim search all rows.
			storeapi.OutboxOf(h.Outbox).WakeUp()
		}

		// A due row may be unable to start, for example behind an earlier row with its key. The claim then changes no
		// row, which awaitAndSync shows by leaving clock.rowChanges as it is. Such a queue is skipped for the rest
		// of the loop. Its claim does not count as work, because runUntilIdle would otherwise repeat it until
		// maxRounds.
		before := h.clock.rowChanges
		for _, q := range h.queues.named(r.queue) {
			claim := h.startStep(q.ctx, name, batchClosed, q.claim)
			if err := h.awaitAndSync(claim); err != nil {
				return ran, err
			}
		}

		if h.clock.rowChanges == before {
			blocked[r.queue] = true
		} else {
			ran = true
		}
	}

	return ran, nil
}

// deliverBacklog adds the newly published messages to the backlog, and delivers the backlog in the order of
// publication. Messages that its handlers publish are left for the next round of runUntilIdle.
func (h *Harness) deliverBacklog() (ran bool, err error) {
	for _, p := range h.broker.fetchNew() {
		if !p.inInbox {
			h.enqueue(p.topic, withElapsedDelay(p.msg))
		}
	}

	for {
		batch := h.nextBatch()
		if len(batch) == 0 {
			return ran, nil
		}

		steps, err := h.startBatch(batch)
		if err != nil {
			return ran, err
		}

		if err := h.awaitAndSync(steps...); err != nil {
			return ran, err
		}
		ran = true
	}
}

// nextBatch returns the first message of the backlog that can be delivered, followed by the later such messages of
// the same subscription. Those are only candidates: startBatch sends them if the handler takes batches. The result
// is empty if every message must wait.
func (h *Harness) nextBatch() (batch []*pendingMessage) {
	blocked := map[*subscription]bool{}
	for _, p := range h.backlog {
		if blocked[p.sub] || p.sub.ctx.Err() != nil {
			continue
		}

		switch {
		// The messages of a paused consumer stay in the backlog. The check is needed only while the batch is empty:
		// its first message chooses the subscription, and the messages of other subscriptions are ignored after
		// that.
		case len(batch) == 0 && p.sub.handler.Paused():
			blocked[p.sub] = true

		case p.inFlight, p.nacks >= maxNacks:
			// This message must wait. Later messages wait for it only if the handler is ordered.
			_, ordered := p.sub.handler.Describe()
			blocked[p.sub] = ordered

		// The first deliverable message begins the batch, and only messages of its subscription can join it.
		case len(batch) == 0 || batch[0].sub == p.sub:
			batch = append(batch, p)
		}
	}

	return batch
}

// startBatch sends the first message. It sends the next one only if a batch handler has queued the
// previous one, so other handlers receive one message at a time.
//
// A batch handler keeps collecting messages until batchClosed is closed, which happens when startBatch returns. The
// caller must then wait for the returned steps.
func (h *Harness) startBatch(batch []*pendingMessage) (steps []*step, err error) {
	batchClosed := make(chan struct{})
	defer close(batchClosed)

	for _, p := range batch {
		s := h.startDelivery(p, batchClosed)
		steps = append(steps, s)

		if err := h.awaitStep(s, s.batched); err != nil {
			return steps, err
		}
		if s.doneOrHeld { // the message is done or held, instead of waiting for a batch
			return steps, nil
		}
	}

	return steps, nil
}

// startDelivery begins a delivery of p. When the step is done, p leaves the backlog if it was acked. After a nack it
// stays there, and so is delivered again. The caller closes batchClosed when no more messages will join p's batch.
func (h *Harness) startDelivery(p *pendingMessage, batchClosed <-chan struct{}) *step {
	msg := clone(p.msg)
	id := messageKey{handler: p.sub.handlerName(), topic: p.sub.topic, uuid: p.msg.UUID}

	// A test that has already failed must not be blamed on this delivery; see onDone below.
	failedBefore := h.t.Failed()

	s := h.startStep(p.sub.ctx, id.String(), batchClosed, func(ctx context.Context) error {
		msg.SetContext(ctx)
		p.sub.deliver(msg)
		return nil
	})

	p.inFlight = true
	s.onDone = func() error {
		p.inFlight = false

		if isClosed(msg.Acked()) {
			h.backlog = slices.DeleteFunc(h.backlog, func(other *pendingMessage) bool { return other == p })
			return nil
		}

		// t.Fatal in a handler ends only the handler's goroutine, and leaves the message unacked. Return an error
		// that ends the test, because each redelivery would repeat the failure.
		if !failedBefore && h.t.Failed() {
			return fmt.Errorf("the test failed in %s", id)
		}

		p.nacks++
		if p.nacks == maxNacks {
			h.t.Logf("routertest: %s was nacked %d times; the next Advance delivers it again", id, maxNacks)

			// The call must return an error for a message that was never acked. Usually the handler's error is
			// already recorded, and is more useful than this one. There is none if the router has rejected the
			// message before it reached the middleware recordDeliveries.
			if h.outcomes.lastErrors[id] == nil {
				h.outcomes.setLastError(id, fmt.Errorf("%s: nacked %d times; see the log for the cause", id, maxNacks))
			}
		}

		return nil
	}

	return s
}
