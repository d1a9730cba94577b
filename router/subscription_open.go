package router

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

// guard is the router's subscriber decorator. It controls when the subscriber's context is canceled
// and when the subscriber is closed, so that running handlers can finish during shutdown. Watermill
// alone would cancel their contexts first.
type guard struct {
	inner     message.Subscriber
	addValues func(*message.Message) // see bypass
	router    *Router
}

func (r *Router) guard(decorated message.Subscriber) (message.Subscriber, error) {
	inner, addValues := bypass(decorated)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscribers = append(r.subscribers, inner)
	return &guard{inner, addValues, r}, nil
}

// Subscribe never returns an error, because Watermill would then leak a goroutine. It records the
// error for Run or RunHandlers to return, and returns a closed channel.
func (g *guard) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	defer func() {
		if g.router.subscribed.Add(1) == g.router.startupHandlers {
			g.router.finishStartup()
		}
	}()

	out, err := g.subscribe(ctx, topic)
	if err == nil {
		return out, nil
	}

	if !errors.Is(err, errClosedMeanwhile) || g.router.IsRunning() { // a canceled startup is not a failure
		// A failed startup returns the other handlers' prefetched messages to the broker, which
		// counts toward their delivery limit. Before failing, wait until the messages near that
		// limit are stored in the inbox.
		rescueCtx, cancel := context.WithTimeout(ctx, rescueTimeout)
		defer cancel()
		g.router.awaitRescues(rescueCtx, g.router.closing)
		g.router.fail(fmt.Errorf("router: subscribe to topic %q: %w", topic, err))
	}

	none := make(chan *message.Message)
	close(none)
	return none, nil
}

var errClosedMeanwhile = fmt.Errorf("closed while subscribing: %w", ErrUsed)

func (g *guard) subscribe(ctx context.Context, topic string) (_ <-chan *message.Message, err error) {
	r := g.router
	if !r.enter(&r.drains, &r.subscribing) {
		return nil, errClosedMeanwhile
	}
	defer r.drains.Done()

	s := g.newSubscription(ctx, topic)
	if s.skipSubscriber() {
		r.subscribing.Done()
	} else if err := s.open(topic); err != nil {
		s.cancel()
		return nil, err
	}

	if err = s.prepare(); err == nil && !r.enter(&r.pumps) {
		err = errClosedMeanwhile
	}
	if err != nil {
		s.abandon()
		r.unclaim(s.handler)
		close(s.stopped)
		r.drains.Go(func() { s.drain(s.in) })
		return nil, err
	}

	if err := s.subscribeStored(); err != nil {
		r.fail(err)
	}

	s.stores = s.stored != nil && !r.store.noRetryQueue
	close(s.prepared)
	s.startHealthChecks()
	r.drains.Go(func() { s.run(ctx) })

	return s.out, nil
}

func (g *guard) newSubscription(ctx context.Context, topic string) *subscription {
	s := &subscription{
		handler: &handler{
			router: g.router, policy: g.router.handlerPolicy(), concurrent: make(chan struct{}), halted: make(chan struct{}),
			ending: make(chan struct{}), finished: make(chan struct{}), stopped: make(chan struct{}), drained: make(chan struct{}),
		},
		subscriber: g.inner, addValues: g.addValues, request: &subscribeRequest{spec: handlerSpec{topic: topic}}, out: make(chan *message.Message),
		prepared: make(chan struct{}), started: make(chan struct{}), partitionKeys: map[int32]string{},
	}

	ctx = transport.WithHandshake(context.WithoutCancel(ctx), &transport.Handshake{Interrupt: s.interrupt, OnInbox: s.serve, CannotRequeue: s.cannotRequeue, InboxPlan: s.inboxPlan, OnRescue: s.offerRescue, OnSuspension: s.offerSuspension, OnKeyOrder: s.offerKeyOrder, OnHasOrderingKey: s.hasOrderingKey, OnRecordOrder: s.offerRecordOrder, MeterProvider: g.router.cfg.MeterProvider, OnDefaultInFlight: s.noteDefaultInFlight, OnPolicy: s.offerPolicy, OnDecoder: func(d transport.Decoder) bool {
		if s.request.done.Load() {
			return false
		}
		s.decode.Store(&d)
		return true
	}})

	ctx = throttled.With(ctx, s.registerThrottled)
	s.ctx, s.cancel = context.WithCancel(context.WithValue(s.withTestHook(ctx), subscribeKey{}, s.request))
	return s
}

// open subscribes to topic, and returns early if the router closes first. This is necessary because
// some subscribers ignore their context while the broker is unresponsive.
func (s *subscription) open(topic string) error {
	type result struct {
		err      error
		panicked any
	}

	r := s.router
	results := make(chan result, 1)
	r.drains.Go(func() {
		res := result{err: errors.New("the subscriber called runtime.Goexit in Subscribe")}
		defer func() {
			res.panicked = recover()
			results <- res
		}()
		s.in, res.err = s.subscriber.Subscribe(s.ctx, topic)
		s.request.done.Store(true)
	})

	select {
	case res := <-results:
		r.subscribing.Done()
		if res.panicked != nil {
			panic(res.panicked)
		}
		return res.err
	case <-r.closing:
	case <-r.asked:
	}

	r.drains.Go(func() {
		if res := <-results; res.err != nil || res.panicked != nil {
			r.subscribing.Done()
			return
		}
		s.plan.transport = s.request.spec.inspect() // for Requeue
		s.abandon()
		r.subscribing.Done() // Run may now close the subscriber
		s.drain(s.in)
	})

	return errClosedMeanwhile
}

// prepare validates the handler's settings and builds its middlewares. With some Watermill
// versions, the router cannot discover the handler's name and subscriber at this point. prepare
// then logs a warning, and ensureStarted does the work when the first message arrives.
func (s *subscription) prepare() error {
	spec := &s.request.spec
	if !spec.wrapped && s.router.IsRunning() {
		s.router.wrapLate(s.handler)
	}

	if len(spec.subscribers) == 0 {
		logHandlerHidden.Log(s.startupLogger(), watermill.LogFields{"topic": spec.topic})
		return s.lateRejections()
	}

	if !spec.wrapped {
		s.identify()
	}

	return s.start(s.ctx, *spec)
}

// subscribeStored subscribes the handler to its messages in the inbox tables, if that is enabled:
// delayed retries, replays and messages stored with Accept.
func (s *subscription) subscribeStored() error {
	var ctx context.Context
	ctx, s.cancelStored = context.WithCancel(s.ctx)

	if !s.plan.receivesStored {
		return nil
	}

	ctx = transport.SharePauses(ctx, s.router.store.pauses)
	cfg := s.router.cfg.Accepted
	cfg.Consumer, cfg.Logger = s.plan.consumer, s.plan.spec.cfg.policy(s.router.policy).Attach(cfg.Logger)

	if limit := s.concurrencyLimit(); limit > 0 { // further workers would only wait
		cfg.Workers = min(limit, defaultWorkers)
	}

	stored, err := inboxstore.NewSubscriber(s.router.store.acceptor, cfg)
	if err == nil {
		s.stored, err = s.subscriber.Subscribe(context.WithValue(ctx, subscribeKey{}, substitute{stored.Subscribe, s.request}), s.plan.spec.topic)
	}

	return err
}

// Close waits for running handlers but leaves the subscriber open. Run closes the subscriber after
// the outbox forwarder has stopped, because one object, such as a GoChannel, can be both this
// subscriber and the forwarder's publisher.
func (g *guard) Close() error {
	g.router.beginClosing()
	g.router.endOnce.Do(func() { close(g.router.ending) })
	g.router.pumps.Wait()
	return nil
}
