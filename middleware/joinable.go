package middleware

import (
	"context"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Joinable wraps a subscriber so that it shuts down safely when [UnitOfWorkConfig.Joiner] is used
// on a plain Watermill router. That router closes its subscribers while handlers are still running,
// and a watermill-sql subscriber then commits their partial writes.
//
// When the wrapper is closed or the router's context is canceled, the wrapper stops delivering
// messages. It waits for running handlers to finish, and then closes the subscriber. If they are
// still running after timeout, it cancels their contexts and their writes are rolled back. timeout
// must be shorter than the router's CloseTimeout.
//
// Wrap each subscriber once, and use the wrapper for all of its handlers. Package router does not
// need Joinable, because it already waits for handlers.
func Joinable(subscriber message.Subscriber, timeout time.Duration) message.Subscriber {
	return &joinable{
		Subscriber: subscriber,
		timeout:    timeout,
		closeOnce:  sync.OnceValue(subscriber.Close),
	}
}

// joinable is the subscriber that [Joinable] returns.
type joinable struct {
	broker.Wrapper
	timeout   time.Duration
	closeOnce func() error

	mu                  sync.Mutex
	closed              bool
	stops               []context.CancelFunc // each stops the new deliveries of one subscription
	activeSubscriptions int
	goroutines          sync.WaitGroup // the goroutine of each subscription
}

// Subscribe subscribes to the wrapped subscriber. Canceling ctx stops new deliveries, but does not
// immediately cancel that subscription or the running handler. Watermill cancels ctx at shutdown
// before it calls Close, and the handler must be able to finish.
func (j *joinable) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	// There are two cancellations. stop, below, ends the new deliveries. cancelInner cancels the wrapped subscription,
	// and with it the context of a running handler.
	inner, cancelInner := context.WithCancel(context.WithoutCancel(ctx))
	in, err := j.Subscriber.Subscribe(inner, topic)
	if err != nil {
		cancelInner()
		return nil, err
	}

	ctx, stop := context.WithCancel(ctx)
	out := make(chan *message.Message)

	j.mu.Lock()
	defer j.mu.Unlock()

	// Close has already called the functions in j.stops, so this subscription must stop itself.
	if j.closed {
		stop()
	}

	j.stops = append(j.stops, stop)
	j.activeSubscriptions++

	j.goroutines.Go(func() {
		// Close the out channel last. The router treats a closed channel as the end of the handler,
		// and the process could then exit before the subscriber has committed.
		defer close(out)
		defer cancelInner()

		if handlerFinished := j.forward(ctx, in, out); !handlerFinished {
			cancelInner() // cancels the handler that has exceeded the timeout, so that its writes are rolled back
		}

		if last := j.unregister(); last {
			_ = j.closeOnce() // lets the subscriber commit the acks; Close returns the error
		} else {
			// Other subscriptions still use the subscriber, so it stays open, and only this subscription is canceled.
			// An immediate cancellation could roll back the last ack, and the wrapper cannot observe that commit. It
			// therefore allows a quarter of the timeout for it.
			timer := time.AfterFunc(j.timeout/4, cancelInner)
			defer timer.Stop()
		}

		// Wait until the wrapped subscription has ended and closed its channel. Any messages that still arrive are not
		// acked, so they are redelivered.
		for range in {
		}
	})

	return out, nil
}

// unregister counts a subscription as ended, and reports whether no active subscription remains.
func (j *joinable) unregister() (last bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.activeSubscriptions--
	return j.activeSubscriptions == 0
}

// forward forwards messages from in to out until ctx is canceled or in is closed. It waits for each
// message's ack or nack before it forwards the next. It returns false if a handler is still running
// j.timeout after ctx was canceled.
func (j *joinable) forward(ctx context.Context, in <-chan *message.Message, out chan<- *message.Message) (handlerFinished bool) {
	for ctx.Err() == nil {
		var msg *message.Message
		select {
		case msg = <-in:
		case <-ctx.Done():
		}

		if msg == nil { // in is closed, or ctx is canceled
			return true
		}

		// WithDeliveredContext saves the subscriber's context as a value. The Joiner reads it, even after middlewares
		// have replaced the message's context, to learn when the subscriber ends its transaction.
		delivered := msg.Context()
		msg.SetContext(delivery.WithDeliveredContext(delivered))

		select {
		case out <- msg:
		case <-ctx.Done():
			return true
		}

		if !awaitAckOrNack(delivered, msg, ctx.Done()) {
			// The shutdown has begun while the handler is running, so the handler gets j.timeout to finish. Under
			// package router, InterruptIn ends that wait earlier if the router itself stops waiting for handlers.
			grace, cancel := context.WithTimeout(broker.InterruptIn(ctx), j.timeout)
			defer cancel()
			return awaitAckOrNack(delivered, msg, grace.Done())
		}
	}

	return true
}

// awaitAckOrNack waits until msg is acked or nacked, or its delivery is canceled, and returns true. It
// returns false if the until channel fires first.
func awaitAckOrNack[T any](delivered context.Context, msg *message.Message, until <-chan T) bool {
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
	case <-delivered.Done():
	case <-until:
		select {
		case <-msg.Acked(): // the outer select does not prefer an ack
		default:
			return false
		}
	}

	return true
}

// Close waits for running handlers and then closes the wrapped subscriber. Watermill calls Close
// for every handler, but the wrapped subscriber is closed only once.
func (j *joinable) Close() error {
	j.mu.Lock()
	j.closed = true
	for _, stop := range j.stops {
		stop()
	}
	j.mu.Unlock()

	j.goroutines.Wait()
	return j.closeOnce()
}
