package router

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/mixed"
	"github.com/watermill-inbox/watermill-inbox/internal/phantom"
	"github.com/watermill-inbox/watermill-inbox/internal/unreadable"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// guard is the subscriber decorator. It owns the context and the Close of the subscriber inside,
// so that closing the router does not cut off handlers that have begun: on closing it passes
// nothing more on, waits for what it has passed on, and only then ends the subscription. Without
// it Watermill ends the messages' contexts first, and with them the handlers' work.
type guard struct {
	inner  message.Subscriber
	router *Router
}

func (r *Router) guard(inner message.Subscriber) (message.Subscriber, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscribers = append(r.subscribers, inner)
	return &guard{inner, r}, nil
}

// Subscribe starts passing messages on. It keeps a failure for Run or RunHandlers to return instead
// of returning it, because Watermill would leave a goroutine behind; at the start it ends the router.
func (g *guard) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	defer g.router.subscribed.Add(1)
	out, err := g.subscribe(ctx, topic)
	if err == nil {
		return out, nil
	}
	if !errors.Is(err, errEndedMeanwhile) || g.router.IsRunning() { // a start that is ended is no failure
		g.router.fail(fmt.Errorf("router: subscribe to topic %q: %w", topic, err))
	}
	none := make(chan *message.Message)
	close(none)
	return none, nil
}

func (g *guard) subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if !g.router.enter(&g.router.drains, &g.router.subscribing) {
		return nil, errEndedMeanwhile
	}
	defer g.router.drains.Done()
	b, served := &binding{topic: topic}, &servedQueues{}
	ctx = delivery.WithObserver(ctx, served.add)
	unread := &unreadable.Request{Wanted: func() bool { return !b.settled }}
	inner, cancel := context.WithCancel(unread.Context(context.WithValue(context.WithoutCancel(ctx), bindingKey{}, b)))
	in, err := g.open(inner, b, topic)
	if err != nil {
		cancel()
		return nil, err
	}
	b.settled, b.unread, b.crowd, b.ending = true, unread, make(chan struct{}), make(chan struct{})
	b.served = served
	g.introduce(inner, b)
	g.router.arrangeLate(b)
	if err = g.router.admit(b); err == nil && !g.router.enter(&g.router.pumps) {
		err = errEndedMeanwhile
	}
	if err != nil {
		cancel()
		b.end()
		g.router.drains.Go(func() { b.drain(in) })
		return nil, err
	}
	g.router.nameConsumer(inner, b)
	s := &subscription{router: g.router, guard: g, binding: b, ctx: inner, in: in, out: make(chan *message.Message), end: cancel}
	inner, s.endAccepted = context.WithCancel(inner)
	if s.accepted, err = g.accepted(inner, b); err != nil {
		g.router.fail(err)
	}
	g.router.serve(served)
	g.router.drains.Go(func() { s.run(ctx) })
	return s.out, nil
}

var errEndedMeanwhile = fmt.Errorf("closed while it subscribed: %w", ErrUsed)

// open subscribes, and gives up when the router closes meanwhile: against a broker that says nothing a subscriber may try
// for long, and not all look at their context. It has been counted into subscribing.
func (g *guard) open(ctx context.Context, b *binding, topic string) (in <-chan *message.Message, err error) {
	type answer struct {
		in       <-chan *message.Message
		err      error
		panicked any
	}
	answered := make(chan answer, 1)
	g.router.drains.Go(func() {
		defer g.router.subscribing.Done()
		a := answer{err: errors.New("the subscriber has ended its goroutine")}
		defer func() {
			a.panicked = recover()
			answered <- a
		}()
		a.in, a.err = g.inner.Subscribe(ctx, topic)
	})
	select {
	case a := <-answered:
		if a.panicked != nil {
			panic(a.panicked)
		}
		return a.in, a.err
	case <-g.router.closing:
	case <-g.router.asked:
	}
	g.router.drains.Go(func() {
		if a := <-answered; a.err == nil && a.panicked == nil {
			b.drain(a.in)
		}
	})
	return nil, errEndedMeanwhile // its context ends with this
}

// enter adds one to each of the groups, unless the router is closing: it may have waited for them already.
func (r *Router) enter(groups ...*sync.WaitGroup) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.closing:
		return false
	default:
	}
	for _, group := range groups {
		group.Add(1)
	}
	return true
}

// Close waits until nothing that was passed on is being handled. The subscriber inside is closed
// by Run, after the forwarder: an in-process broker may be the publisher too.
func (g *guard) Close() error {
	g.router.beginClosing()
	g.router.endOnce.Do(func() { close(g.router.ending) })
	g.router.pumps.Wait()
	return nil
}

// subscription passes the messages of one Subscribe on.
type subscription struct {
	router      *Router
	guard       *guard
	binding     *binding
	ctx         context.Context // ends with end
	in          <-chan *message.Message
	accepted    <-chan *message.Message // out of the inbox's own table; nil where there are none
	endAccepted context.CancelFunc
	out         chan *message.Message
	end         context.CancelFunc
	previous    *message.Message // of the subscriber, while it may hand on one after the other
	orderKnown  bool             // it is known whether it does
	flight      []passed         // on to the handler, perhaps not settled yet
	live        int              // how many of flight were unsettled when last looked
	passed      uint64           // how many were passed on, which a batch handler sorts by
	phantoms    phantom.Counter  // empty messages
}

func (s *subscription) run(ctx context.Context) {
	s.passOn(ctx)
	close(s.binding.ending)
	s.endAccepted()
	if s.accepted != nil {
		s.router.drains.Go(func() { s.binding.drain(s.accepted) })
	}
	// A transport whose transaction the handlers have joined has yet to commit it, and needs its context for that:
	// it is told of the end by its Close, when all handlers are done.
	commits := s.settle() && s.binding.cfg.Joiner != nil && s.router.isClosing()
	if !commits {
		s.end() // the context of whatever is still being handled as well, at the close timeout
	}
	s.router.unclaim(s.binding)
	s.awaitEnding(ctx)
	close(s.out)
	s.binding.end()
	s.router.pumps.Done()
	if commits {
		<-s.router.releasing
		// For one whose Close does nothing, because others use it.
		defer time.AfterFunc(s.router.cfg.CloseTimeout/4, s.end).Stop()
	}
	s.binding.drain(s.in)
	s.end()
	s.router.forget(s.guard.inner, s.binding.origin)
}

// passOn returns when the router or the handler is closing, or when the subscription has ended.
func (s *subscription) passOn(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.router.closing:
			return
		case msg, open := <-s.in:
			if !open {
				s.logEnded(ctx)
				return
			}
			s.detectOrder(msg)
			if !s.pass(ctx, msg) {
				return
			}
		case msg, open := <-s.accepted:
			if !open {
				s.accepted = nil
			} else if !s.pass(ctx, msg) {
				return
			}
		}
	}
}

// awaitEnding keeps the handler until Watermill's router closes too, when this one does: it takes handlers that have
// all stopped before for an error.
func (s *subscription) awaitEnding(ctx context.Context) {
	if !s.router.isClosing() {
		return
	}
	select {
	case <-s.router.ending:
	case <-ctx.Done():
	}
}

// logEnded says that a subscription has ended although nobody wanted it to: the others go on, and the process looks
// healthy.
func (s *subscription) logEnded(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-s.router.closing:
	default:
		s.router.logger.Error("Subscription has ended by itself and its handler gets nothing more; look at what its subscriber has logged, then start the process again", errors.New("its channel was closed"), watermill.LogFields{
			"consumer": s.binding.consumer, "topic": s.binding.topic,
		})
	}
}

// pass passes one message on, and reports whether the next one may follow.
func (s *subscription) pass(ctx context.Context, msg *message.Message) bool {
	if middleware.IsPhantom(msg) && s.unsent(msg) {
		s.binding.giveBack(msg)
		return true
	}
	if err := s.router.resolveHandler(s.binding, msg); err != nil {
		s.binding.giveBack(msg)
		s.router.fail(err)
		s.router.beginClosing()
		return false
	}
	if ctx := msg.Context(); bindingFrom(ctx) != s.binding {
		if bindingFrom(ctx) != nil { // an in-process broker has handed it on, from another subscription
			ctx = unreadable.With(ctx, nil)
		}
		if ctx.Done() == nil { // as of what Watermill's Redis subscriber delivers again: nothing would end its handler
			ctx = mixed.Context{Context: s.ctx, Values: ctx}
		}
		if s.binding.cfg.Joiner != nil {
			ctx = delivery.Mark(ctx)
		}
		msg.SetContext(context.WithValue(ctx, bindingKey{}, s.binding))
	}
	// A failed message is stored as it is here, in front of the decorators, because its retry enters here.
	d := delivery.Begin(msg, delivery.Pipeline{Undecorated: true, HasInbox: s.binding.inbox, Subscription: s.ctx, SeenFormerly: s.binding.seenFormerly})
	s.binding.readAgain(msg, d.Stored)
	if middleware.IsPhantom(msg) {
		msg.SetContext(phantom.Sent(msg.Context()))
	}
	if s.binding.batch != nil || s.binding.shares() {
		s.passed++
		msg.SetContext(context.WithValue(msg.Context(), placeKey{}, s.passed))
	}
	if ctx.Err() != nil || s.router.isClosing() { // select takes any way that is open
		s.binding.giveBack(msg)
		return false
	}
	// Once it is passed on the message is the handler's, its id as well.
	p := passed{msg, inbox.Clean(msg.UUID, inbox.MaxID)}
	select {
	case s.out <- msg:
		s.track(p)
	case <-ctx.Done():
		s.binding.giveBack(msg)
	case <-s.router.closing:
		s.binding.giveBack(msg)
	}
	return true
}

// passed is a message that was passed on, with the id that it had.
type passed struct {
	*message.Message
	id string
}

// track remembers a message that was passed on, and forgets settled ones whenever the list has
// doubled, so that a message costs the same however many are being handled.
func (s *subscription) track(p passed) {
	if len(s.flight) >= 2*s.live+16 {
		kept := s.flight[:0]
		for _, m := range s.flight {
			if !settled(m.Message) {
				kept = append(kept, m)
			}
		}
		clear(s.flight[len(kept):])
		s.flight, s.live = kept, len(kept)
	}
	s.flight = append(s.flight, p)
}

// settle waits until everything that was passed on is acked or nacked, at most the close timeout, and reports
// whether it is.
func (s *subscription) settle() bool {
	timeout := time.After(s.router.cfg.CloseTimeout)
	for _, m := range s.flight {
		select {
		case <-m.Acked():
		case <-m.Nacked():
		case <-timeout:
			s.logInterrupted()
			return false
		}
	}
	return true
}

// logInterrupted says how many messages were not done in time, and names a few.
func (s *subscription) logInterrupted() {
	var ids []string
	for _, m := range s.flight {
		if !settled(m.Message) {
			ids = append(ids, m.id)
		}
	}
	if len(ids) == 0 { // the last ones were done meanwhile
		return
	}
	s.router.logger.Error("Handler is interrupted at the close timeout; its work is rolled back and its messages will be delivered again. Raise CloseTimeout, which has to last for all messages in flight",
		fmt.Errorf("%d messages were not done after %s", len(ids), s.router.cfg.CloseTimeout), watermill.LogFields{
			"messages": len(ids), "message_uuid": strings.Join(ids[:min(len(ids), 5)], ", "), "consumer": s.binding.consumer, "topic": s.binding.topic,
		})
}

func settled(m *message.Message) bool {
	select {
	case <-m.Acked():
	case <-m.Nacked():
	default:
		return false
	}
	return true
}

// drain gives back whatever a subscription still yields until it has ended: some subscribers block
// on handing a message over and do not look at their context meanwhile.
func (b *binding) drain(in <-chan *message.Message) {
	for msg := range in {
		b.giveBack(msg)
	}
}
