package router

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// When a process crashes, each of its prefetched messages moves closer to the broker's delivery
// limit. At startup, a subscriber therefore moves the messages that are near that limit into the
// inbox, which is called a rescue; see [transport.Rescue]. The router delays the handlers until all
// subscribers have done so, and completes the rescue at shutdown.

// rescueTimeout limits how long startup waits for subscribers to move messages near the delivery
// limit into the inbox, for example if the database is unavailable.
const rescueTimeout = 30 * time.Second

// offerRescue registers a subscriber's rescue, so that the handlers wait for it. It implements
// [transport.Handshake.OnRescue].
func (s *subscription) offerRescue() *transport.Rescue {
	if s.request.done.Load() {
		return nil
	}

	done := make(chan struct{})
	s.rescueDone.Store(&done)

	r := s.router
	r.mu.Lock()
	defer r.mu.Unlock()

	r.rescues = slices.DeleteFunc(r.rescues, isClosed)
	r.rescues = append(r.rescues, done)

	possible := func(ctx context.Context) bool {
		select {
		case <-s.prepared:
			return s.canStore
		case <-ctx.Done():
			return false
		}
	}

	return &transport.Rescue{
		Planned:  s.plansToStore(),
		Possible: possible,
		Done:     sync.OnceFunc(func() { close(done) }),
	}
}

// plansToStore predicts s.canStore while the subscriber subscribes, which is before the plan is resolved.
func (s *subscription) plansToStore() bool {
	r := s.router
	spec := s.request.spec
	if !spec.addedThroughRouter {
		spec.name = "unidentified" // identify finds the name later
	}

	predicted := resolve(r.cfg, r.store, spec, spec.inspect())
	return predicted.receivesStored && !r.store.noRetryQueue
}

func (s *subscription) needsRescue(msg *message.Message) bool {
	return s.rescueDone.Load() != nil && delivery.ReceiptIn(msg.Context()).Rescue
}

// finishRescue continues the startup rescue of a subscription that is ending, for up to half of the
// close timeout. Otherwise a series of quick restarts would exhaust the delivery limit.
func (s *subscription) finishRescue() {
	ctx, cancel := context.WithTimeout(s.ctx, s.router.cfg.CloseTimeout/2)
	defer cancel()

	done := s.rescueDone.Load()
	if done == nil {
		return
	}

	for !isClosed(*done) && ctx.Err() == nil {
		select {
		case <-*done:
		case <-ctx.Done():
		case msg, open := <-s.in:
			if !open {
				return
			}

			s.addValues(msg)
			if !s.needsRescue(msg) {
				s.requeue(msg)
				return
			}

			s.beginDelivery(msg)
			s.send(ctx, nil, msg)
		}
	}
}

// awaitStart blocks until every handler has subscribed and every subscriber has moved its messages
// near the delivery limit into the inbox. It returns earlier after rescueTimeout or when the
// subscription ends. It does not wait at all on a GoChannel. If no subscriber can move messages,
// only a consumer with a new name waits; see recordNames.
func (s *subscription) awaitStart() {
	// Do not delay an in-process subscriber. A GoChannel can block a later Subscribe call until
	// this handler has acked its message, so the two would wait for each other.
	if s.plan.transport.InProcess {
		return
	}
	if !s.router.mayRescue() && !s.namePending {
		return
	}

	ctx, cancel := context.WithTimeout(s.ctx, rescueTimeout)
	defer cancel()
	awaitAll(ctx, s.ending, s.router.Running())
	s.router.awaitRescues(ctx, s.ending)
}

// mayRescue reports whether any subscriber may move messages near the delivery limit into the
// inbox. That is so if one has called [transport.OfferRescue], or if a registered handler's
// subscriber is of a kind that may still call it.
func (r *Router) mayRescue() bool {
	r.mu.Lock()
	offered := len(r.rescues) > 0
	registered := r.registered
	r.mu.Unlock()

	mayOffer := func(spec handlerSpec) bool { return spec.inspect().Requeue != nil }
	return offered || slices.ContainsFunc(registered, mayOffer)
}

// awaitRescues blocks until the subscribers that have subscribed so far have moved their messages
// near the delivery limit into the inbox. It returns early if ctx is canceled or abort is closed.
func (r *Router) awaitRescues(ctx context.Context, abort <-chan struct{}) {
	r.mu.Lock()
	rescues := slices.Clone(r.rescues)
	r.mu.Unlock()
	awaitAll(ctx, abort, rescues...)
}

func awaitAll(ctx context.Context, abort <-chan struct{}, events ...<-chan struct{}) {
	for _, event := range events {
		select {
		case <-event:
		case <-ctx.Done():
		case <-abort:
		}
	}
}

// The remaining functions protect the messages of a subscriber that cannot requeue, such as watermill-amqp with
// NoRequeueOnNack. While the subscription lasts, a message stays unacked instead of being nacked. When it
// ends, the message is stored in the retry queue, because closing the subscriber would nack it too. If
// that is impossible, the router closes the subscriber's connection, so that the broker requeues the message.

// expectsRedelivery reports whether the router relies on the broker to deliver a message again after err.
func (h *handler) expectsRedelivery(err error) bool {
	return h.stages.RequeueAll || inbox.Transient(err)
}

func (h *handler) redelivery() pipeline.Redelivery {
	p := &h.plan
	r := pipeline.Redelivery{NackHold: p.holdLimit(), Ending: h.ending, Stores: p.inbox}
	if p.transport.CannotRequeue() {
		r.Discards = func(context.Context, error, error) bool { return true }
	}
	return r
}

// cannotRequeue implements [transport.Handshake.CannotRequeue].
func (s *subscription) cannotRequeue() bool {
	if s.request.done.Load() {
		return false
	}
	traits := s.request.spec.inspect()
	return traits.CannotRequeue()
}

// holdLimit returns how long a message from the broker may stay unacked.
func (p *plan) holdLimit() time.Duration {
	limit := cmp.Or(p.transport.HoldLimit, transport.ShortHold)
	if p.spec.cfg.Joiner != nil {
		return min(limit, transport.TransactionHold)
	}
	return limit
}

// disconnect requeues a broker's message that is about to be nacked, if the nack would discard it.
// This is the last resort, because it affects all users of the connection.
func (h *handler) disconnect(msg *message.Message) {
	if h.plan.requeuesByDisconnect() && !middleware.IsPhantom(msg) && delivery.StoredOf(msg) == nil {
		h.plan.transport.Disconnect()
	}
}

// requeuesByDisconnect reports whether closing the subscriber's connection is the only way to requeue a message.
func (p *plan) requeuesByDisconnect() bool {
	return p.transport.Disconnect != nil && p.transport.Requeue == nil
}

// abandon cancels a subscription that has not started.
func (s *subscription) abandon() {
	s.cancel()
	s.delayClose()

	if !s.plan.requeuesByDisconnect() {
		return
	}

	// During startup or shutdown, Run is about to close the subscriber, which could nack a prefetched
	// message before the router receives it.
	if !s.router.IsRunning() || s.router.isClosing() {
		s.plan.transport.Disconnect()
	}
}

// discardingSubscription is a canceled subscription whose subscriber discards its current message when it is closed.
type discardingSubscription struct {
	drained    <-chan struct{}
	disconnect func()
}

// delayClose makes the router wait for the end of this canceled subscription before it closes the
// subscribers, if closing could discard a message; see awaitDiscarding.
func (s *subscription) delayClose() {
	if !s.plan.requeuesByDisconnect() {
		return
	}

	r := s.router
	r.mu.Lock()
	defer r.mu.Unlock()

	r.discarding = slices.DeleteFunc(r.discarding, func(d discardingSubscription) bool { return isClosed(d.drained) })
	r.discarding = append(r.discarding, discardingSubscription{drained: s.drained, disconnect: s.plan.transport.Disconnect})
}

// awaitDiscarding must be called before the subscribers are closed. It waits until the discarding
// subscriptions have ended, and disconnects those that outlast the timeout. An earlier disconnect is not
// enough, because watermill-amqp reconnects, and can receive a message although its context is canceled.
func (r *Router) awaitDiscarding(timeout time.Duration) {
	r.mu.Lock()
	subscriptions := slices.Clone(r.discarding)
	r.mu.Unlock()

	deadline := time.Now().Add(timeout)
	for _, s := range subscriptions {
		awaitClosed(s.drained, time.Until(deadline))
	}

	for _, s := range subscriptions {
		if !isClosed(s.drained) {
			s.disconnect()
		}
	}
}

// requeueOrRetain requeues a message that the handler has not received, or keeps it for saveRemaining.
func (s *subscription) requeueOrRetain(msg *message.Message) {
	if s.plan.transport.CannotRequeue() && delivery.StoredOf(msg) == nil {
		s.unsent = append(s.unsent, msg)
		return
	}
	s.requeue(msg)
}

// saveTimeout limits saveRemaining. It is shorter than the margin by which Watermill's close timeout
// exceeds Config.CloseTimeout.
const saveTimeout = 4 * time.Second

// saveRemaining receives the last messages of a canceled subscription that cannot requeue them. The
// pipeline stores them in the retry queue. If it cannot, it runs the handler.
func (s *subscription) saveRemaining() {
	if !s.plan.transport.CannotRequeue() {
		return
	}

	s.delayClose()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), saveTimeout)
	defer cancel()
	defer s.disconnectIfUnsettled()

	for _, msg := range s.unsent {
		s.save(ctx, msg)
	}
	s.unsent = nil

	for {
		select {
		case msg, open := <-s.in:
			if !open {
				deadline, _ := ctx.Deadline()
				s.awaitSettled(time.After(time.Until(deadline)))
				return
			}

			s.addValues(msg)
			s.save(ctx, msg)

		case <-ctx.Done():
			return
		}
	}
}

// save sends msg to the pipeline as a rescue, so that it is stored in the retry queue if possible. It
// requeues the message if ctx is canceled first.
func (s *subscription) save(ctx context.Context, msg *message.Message) {
	if middleware.IsPhantom(msg) {
		s.requeue(msg)
		return
	}

	// The message's own context was canceled with the subscription, so only its values are used.
	msg.SetContext(delivery.WithValuesOf(ctx, context.WithoutCancel(msg.Context())))
	s.beginDelivery(msg)
	delivery.In(msg.Context()).Rescue = s.canStore

	sent := newSentMessage(msg)
	select {
	case s.out <- msg:
		s.track(sent)
	case <-ctx.Done():
		s.requeue(msg)
	}
}

// disconnectIfUnsettled makes the broker requeue the messages of handlers that are still running.
// Closing the subscriber would nack them.
func (s *subscription) disconnectIfUnsettled() {
	for _, m := range s.inFlight {
		if m.fromBroker && !isSettled(m.Message) && s.plan.transport.Disconnect != nil {
			s.plan.transport.Disconnect()
			return
		}
	}
}
