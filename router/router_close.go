package router

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
)

// This file has the router's part of the shutdown. The embedded router is Watermill's. Its Close waits for every
// handler that was added, even one that never started. Such a handler is therefore skipped: it is started without
// a subscription, and stops immediately.

// Close starts a graceful shutdown and waits until [Router.Run] has returned. It is safe to call
// more than once. If Close is called before Run, Run returns [ErrUsed].
//
// A handler that has not started is started without a subscription, and stops immediately.
//
// Close waits for running handlers, so a handler must call it in a separate goroutine.
func (r *Router) Close() error {
	r.beginClosing()

	// If Run has not been called, setting r.runOrCloseCalled keeps it from starting. Run would have closed r.done, so
	// close it here, or a second Close would block.
	neverRan := r.runOrCloseCalled.CompareAndSwap(false, true)
	if neverRan {
		close(r.done)
		return nil
	}

	<-r.done
	return nil
}

// closeEmbeddedOnShutdown closes Watermill's router when Close is called or ctx is canceled. Without that, a Watermill
// router that has no handlers would not stop. returned is closed when that router's Run has returned, which leaves
// nothing to close.
//
// That router must be running, because Watermill's Close blocks on handlers that have not started.
func (r *Router) closeEmbeddedOnShutdown(ctx context.Context, returned <-chan struct{}) {
	select {
	case <-ctx.Done():
	case <-r.closing:
	case <-returned:
		return
	}

	// Signal the shutdown, so that deliveries stop waiting for an unavailable database. If ctx was
	// canceled instead of Close being called, nothing else has signaled it yet.
	r.beginClosing()
	if err := r.closeEmbedded(ctx); err != nil {
		logCloseTimedOut.Log(r.logger, err, watermill.LogFields{"close_timeout": r.cfg.CloseTimeout.String()})
	}
}

// closeEmbedded closes Watermill's router, which waits for every handler that was added, even if it
// never started. Such handlers are therefore started first, without a subscription.
func (r *Router) closeEmbedded(ctx context.Context) error {
	// With r.skipUnstarted set, RunHandlers gives each unstarted handler a noSubscriber; see addSkipDecorator. The lock
	// keeps addHandlerUnlessClosed from adding a handler that RunHandlers would miss.
	r.addHandlerMu.Lock()
	r.skipUnstarted.Store(true)
	_ = r.Router.RunHandlers(ctx) // if a decorator cannot be applied, Close reports its timeout
	r.addHandlerMu.Unlock()

	return r.Router.Close()
}

// addHandlerUnlessClosed calls add, which adds a handler to Watermill's router. During and after closeEmbedded, it
// returns a stopped handler instead, because Watermill can block or panic if a handler is added while its router
// closes. It then sets r.handlerSkipped, so that RunHandlers reports that the handler did not start.
func (r *Router) addHandlerUnlessClosed(add func() *message.Handler) *message.Handler {
	r.addHandlerMu.Lock()
	defer r.addHandlerMu.Unlock()

	if !r.skipUnstarted.Load() {
		return add()
	}

	r.handlerSkipped.Store(true)
	return newStoppedHandler()
}

// newStoppedHandler returns a handler that has already stopped. Only a router can create a handler, so it
// runs a spare router with a canceled context.
func newStoppedHandler() *message.Handler {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()

	// The handler never receives a message, so it needs no logger, name, topic or function.
	spare := message.NewDefaultRouter(nil)
	stopped := spare.AddConsumerHandler("", "", noSubscriber{}, nil)
	_ = spare.Run(ctx) // returns immediately, and cannot fail

	return stopped
}

// addSkipDecorator is a Watermill plugin for closeEmbedded. It adds a decorator that replaces the subscriber of a
// handler that starts during the shutdown with noSubscriber. The decorator is the outermost, so that the
// application's decorators cannot reject or delay the subscription.
//
// The decorator sets r.handlerSkipped, so that RunHandlers reports that the handler did not start.
func (r *Router) addSkipDecorator(embedded *message.Router) error {
	embedded.AddSubscriberDecorators(func(s message.Subscriber) (message.Subscriber, error) {
		if !r.skipUnstarted.Load() {
			return s, nil
		}
		r.handlerSkipped.Store(true)
		return noSubscriber{}, nil
	})
	return nil
}

// noSubscriber delivers no messages.
type noSubscriber struct{}

// Subscribe returns a channel that is closed when Watermill stops the handler by canceling ctx. A channel that was
// closed immediately would stop the handler early, and Watermill logs an error if all handlers stop before its router
// closes.
func (noSubscriber) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	none := make(chan *message.Message)
	context.AfterFunc(ctx, func() { close(none) })
	return none, nil
}

func (noSubscriber) Close() error { return nil }

// beginClosing signals that handlers get no new messages. It can be called more than once.
func (r *Router) beginClosing() {
	removeFromProcess(r)

	r.mu.Lock()
	defer r.mu.Unlock()
	if !isClosed(r.closing) {
		close(r.closing)
	}
}

// signalEmbeddedClosing tells the subscriptions that Watermill's router is closing, so that they may close their
// message channels. That stops their handlers, and Watermill logs an error if all handlers stop before its router
// closes. signalEmbeddedClosing can be called more than once.
func (r *Router) signalEmbeddedClosing() {
	r.embeddedClosingOnce.Do(func() { close(r.embeddedClosing) })
}

// isClosing reports whether the shutdown has begun, or the context of Run was canceled.
func (r *Router) isClosing() bool { return isClosed(r.closing) || isClosed(r.runCanceled) }

// awaitKafkaHandlers waits until no handler of package kafka is running, or until the timeout. It recognizes those
// handlers by the trait OrdersRecordsByKey of their subscriber.
//
// Each Kafka subscription is a member of a consumer group. If one subscription left while another's handler was still
// running, the group would rebalance, and that would cancel the running handler.
func (r *Router) awaitKafkaHandlers(timeout <-chan time.Time) {
	r.mu.Lock()
	handlers := slices.Collect(maps.Keys(r.handlers))
	handlers = slices.DeleteFunc(handlers, func(h *handler) bool { return !h.plan.transport.OrdersRecordsByKey })
	r.mu.Unlock()

	for _, h := range handlers {
		select {
		case <-h.handlersAwaited:
		case <-h.stopped:
		case <-timeout:
			return
		}
	}
}

// closeSubscribersAndPublishers closes the subscribers and the handlers' publishers, and waits until the subscriptions
// have ended. It waits at most one second longer than the close timeout, even if application code
// blocks.
//
// Errors from Close are only logged, as in Watermill. They do not affect any message, and are normal
// if several subscribers or publishers close one shared client.
func (r *Router) closeSubscribersAndPublishers() error {
	r.mu.Lock()
	subscribers := r.subscribers
	closePublishers := r.closePublishers
	r.subscribers = nil
	r.closePublishers = nil
	r.mu.Unlock()

	// A subscription whose subscriber commits the handler's transaction is stopped by Close instead of by its context.
	// It waits for r.closingSubscribers before it ends.
	//
	// The steps below run in goroutines, so that this function can return at the deadline even if a Close blocks.
	close(r.closingSubscribers)
	deadline := time.Now().Add(r.cfg.CloseTimeout + time.Second)

	subscriptionsEnded := startGoroutine(func() {
		// Each wait gets only a fraction of the close timeout, so that one blocked step leaves time for the others.
		stepTimeout := min(r.cfg.CloseTimeout/8, 2*time.Second)

		// Wait for Subscribe calls in progress, because many subscribers, including Watermill's,
		// cannot be closed during Subscribe. The contexts of those calls are already canceled, so
		// they should return soon.
		awaitClosed(startGoroutine(r.subscribing.Wait), stepTimeout)

		// A discarding subscription is one whose nacks do not requeue. It would lose a message if its subscriber were
		// closed before the subscription ends.
		r.awaitDiscarding(stepTimeout)

		r.closeSequentially(subscribers, r.cfg.CloseTimeout/4)
		r.goroutines.Wait()
	})

	// The publishers are closed second, because a publisher can be the same object as a subscriber.
	awaitClosed(subscriptionsEnded, r.cfg.CloseTimeout/2)
	publishersClosed := startGoroutine(func() {
		for _, closePublisher := range closePublishers {
			if err := closePublisher(); err != nil {
				logPublisherCloseFailed.Log(r.logger, err, nil)
			}
		}
	})

	failIfLate := func(done <-chan struct{}, problem string) error {
		if awaitClosed(done, time.Until(deadline)) {
			return nil
		}
		return errors.New("router: " + problem)
	}

	subscribersErr := failIfLate(subscriptionsEnded,
		"a subscriber did not end its subscription within CloseTimeout; check that its Close returns and closes its message channels")
	publishersErr := failIfLate(publishersClosed,
		"the publisher of a handler did not close within CloseTimeout; check that its Close returns")

	return errors.Join(subscribersErr, publishersErr)
}

// closeSequentially closes subscribers sequentially, because handlers can share a subscriber whose Close
// is not safe for concurrent use. After the timeout it closes the rest concurrently.
func (r *Router) closeSequentially(subscribers []message.Subscriber, timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	var closing sync.WaitGroup
	for _, s := range subscribers {
		closing.Add(1)
		closed := startGoroutine(func() {
			defer closing.Done()
			if err := s.Close(); err != nil {
				logSubscriberCloseFailed.Log(r.logger, err, nil)
			}
		})

		awaitClosed(closed, time.Until(deadline))
	}

	closing.Wait()
}
