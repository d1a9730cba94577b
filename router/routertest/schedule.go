package routertest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
)

// This file decides what runs next. The harness runs one step at a time: a delivery from its broker, or a
// claim from the outbox or an inbox queue. After each step, it reads the tables to find what has become due.

// maxNacks is how often a nacked message is delivered before it waits for Advance.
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
	sub     *subscription
	msg     *message.Message
	running bool // a delivery has begun, and has not ended; it may be held for a backoff
	nacks   int  // since the last Advance
}

// enqueue adds msg to the backlog once for each handler of topic.
func (h *Harness) enqueue(topic string, msg *message.Message) {
	for _, sub := range h.broker.subscribers(topic) {
		h.backlog = append(h.backlog, &pendingMessage{sub: sub, msg: msg})
	}
}

// advance moves the clock forward by d. It stops and settles at each due time on the way.
func (h *Harness) advance(d time.Duration) error {
	// Messages that have reached maxNacks are delivered again.
	for _, p := range h.backlog {
		p.nacks = 0
	}

	end := h.clock.after(d)
	for {
		if err := h.settle(); err != nil {
			return err
		}
		if h.clock.now == end {
			return nil
		}

		next := h.clock.next(end)
		for _, s := range h.held {
			next = min(next, s.due)
		}
		for _, s := range h.queues.allSchedules() {
			next = min(next, s.due)
		}

		if err := h.clock.set(h.ctx, next); err != nil {
			return err
		}
	}
}

// settle runs rounds until nothing is left to do at the current time. Each round handles the
// messages that the previous round has produced.
func (h *Harness) settle() error {
	if err := h.checkAndSync(); err != nil {
		return err
	}

	phases := []func() (ran bool, err error){h.resumeHeld, h.sendTicks, h.claimDue, h.deliverBacklog}
	for range maxRounds {
		busy := false
		for _, phase := range phases {
			ran, err := phase()
			if err != nil {
				return err
			}
			busy = busy || ran
		}

		if !busy {
			return nil
		}
	}

	return fmt.Errorf("endless loop: the handlers still produce messages after %d rounds (last: %s); check for a handler that publishes to its own topic, directly or through other handlers",
		maxRounds, h.call.last)
}

// checkAndSync reads the rows that the last step has written. It fails if the call has exceeded maxDeliveries.
func (h *Harness) checkAndSync() error {
	if h.call.deliveries > maxDeliveries {
		return fmt.Errorf("endless loop: one call has made more than %d deliveries (last: %s); check for unlimited retries and for handlers that publish in a cycle, or split the work into several calls",
			maxDeliveries, h.call.last)
	}
	return h.clock.sync(h.ctx)
}

// finish waits until the steps are done or held, and then reads the rows that they have written.
func (h *Harness) finish(steps ...*step) error {
	for _, s := range steps {
		if err := h.await(s, nil); err != nil {
			return err
		}
	}
	return h.checkAndSync()
}

// resumeHeld continues the deliveries whose backoff has ended.
func (h *Harness) resumeHeld() (ran bool, err error) {
	for {
		i := slices.IndexFunc(h.held, func(s *step) bool { return s.due <= h.clock.now })
		if i < 0 {
			return ran, nil
		}

		s := h.held[i]
		h.held = slices.Delete(h.held, i, i+1)
		s.idle = false
		ran = true
		close(s.hold.wake)

		if err := h.finish(s); err != nil {
			return ran, err
		}
	}
}

// claimDue publishes the due outbox rows, and delivers the due inbox rows.
func (h *Harness) claimDue() (ran bool, err error) {
	batchClosed := make(chan struct{}) // a stored message is a batch of one
	close(batchClosed)

	blocked := map[string]bool{} // queues whose due rows wait for their ordering keys or a handler
	for _, r := range h.clock.due() {
		if blocked[r.queue] || !h.clock.isDue(r) {
			continue
		}

		name := fmt.Sprintf("a stored message of consumer %q", rowformat.Consumer(r.queue))
		if r.queue == outboxQueue {
			name = "the outbox forwarder"
			h.Outbox.WakeUp() // search all due times
		}

		// A claim that changes no row has found nothing that can start.
		before := h.clock.changes
		for _, q := range h.queues.named(r.queue) {
			claim := h.begin(q.ctx, name, batchClosed, q.claim)
			if err := h.finish(claim); err != nil {
				return ran, err
			}
		}

		if h.clock.changes == before {
			blocked[r.queue] = true
		} else {
			ran = true
		}
	}

	return ran, nil
}

// deliverBacklog delivers the broker's messages in the order of publication.
func (h *Harness) deliverBacklog() (ran bool, err error) {
	for _, p := range h.broker.take() {
		h.enqueue(p.topic, withElapsedDelay(p.msg))
	}

	for {
		batch := h.nextBatch()
		if len(batch) == 0 {
			return ran, nil
		}

		steps, err := h.sendBatch(batch)
		if err != nil {
			return ran, err
		}

		if err := h.finish(steps...); err != nil {
			return ran, err
		}
		ran = true
	}
}

// nextBatch returns the first message that can be delivered, and the later ones of its subscription.
func (h *Harness) nextBatch() (batch []*pendingMessage) {
	blocked := map[*subscription]bool{}
	for _, p := range h.backlog {
		if blocked[p.sub] || p.sub.ctx.Err() != nil {
			continue
		}

		switch {
		case len(batch) == 0 && p.sub.handler.Paused():
			blocked[p.sub] = true

		case p.running, p.nacks >= maxNacks:
			// This message must wait. Later messages wait for it only if the handler is ordered.
			_, ordered := p.sub.handler.Describe()
			blocked[p.sub] = ordered

		case len(batch) == 0 || batch[0].sub == p.sub:
			batch = append(batch, p)
		}
	}

	return batch
}

// sendBatch sends the first message. It sends the next one only if a batch handler has queued the
// previous one, so other handlers receive one message at a time.
func (h *Harness) sendBatch(batch []*pendingMessage) (steps []*step, err error) {
	batchClosed := make(chan struct{})
	defer close(batchClosed)

	for _, p := range batch {
		s := h.send(p, batchClosed)
		steps = append(steps, s)

		if err := h.await(s, s.batched); err != nil {
			return steps, err
		}
		if s.idle { // the message is done or held, instead of waiting for a batch
			return steps, nil
		}
	}

	return steps, nil
}

// send begins a delivery of p. When the step is done, p leaves the backlog if it was acked.
func (h *Harness) send(p *pendingMessage, batchClosed <-chan struct{}) *step {
	msg := clone(p.msg)
	id := messageKey{handler: p.sub.name(), topic: p.sub.topic, uuid: p.msg.UUID}
	failedBefore := h.t.Failed()

	s := h.begin(p.sub.ctx, id.String(), batchClosed, func(ctx context.Context) error {
		msg.SetContext(ctx)
		p.sub.deliver(msg)
		return nil
	})

	p.running = true
	s.onDone = func() error {
		p.running = false

		if isClosed(msg.Acked()) {
			h.backlog = slices.DeleteFunc(h.backlog, func(other *pendingMessage) bool { return other == p })
			return nil
		}

		// t.Fatal in a handler ends only the handler's goroutine.
		if !failedBefore && h.t.Failed() {
			return fmt.Errorf("the test failed in %s", id)
		}

		p.nacks++
		if p.nacks == maxNacks {
			h.t.Logf("routertest: %s was nacked %d times; the next Advance delivers it again", id, maxNacks)

			// The router can reject a message before the middleware that records deliveries.
			if h.call.lastErrors[id] == nil {
				h.call.set(id, fmt.Errorf("%s: nacked %d times; see the log for the cause", id, maxNacks))
			}
		}

		return nil
	}

	return s
}
