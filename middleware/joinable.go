package middleware

import (
	"context"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// Joinable makes a subscriber fit for [UnitOfWorkConfig.Joiner] on a plain Watermill router. Such a router closes its subscribers
// while handlers run, and watermill-sql's then commits what one has half done. This one hands on nothing more when it is closed, or
// when the router's context ends, lets a handler that has begun finish, and closes when the last has. After timeout, which is to be below the
// router's CloseTimeout, it ends their contexts, and their work is rolled back. Wrap a subscriber once, for all of its handlers.
//
// The library's own router waits by itself.
func Joinable(subscriber message.Subscriber, timeout time.Duration) message.Subscriber {
	return &joinable{Wrapper: transport.Wrapper{Subscriber: subscriber}, timeout: timeout, closeOnce: sync.OnceValue(subscriber.Close)}
}

type joinable struct {
	transport.Wrapper
	timeout   time.Duration
	closeOnce func() error

	mu     sync.Mutex
	closed bool
	stops  []context.CancelFunc
	open   int // topics that are handed on
	topics sync.WaitGroup
}

// Subscribe keeps the end of ctx from the subscriber and from the message that is being handled: Watermill ends it before it calls Close.
func (j *joinable) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	inner, end := context.WithCancel(context.WithoutCancel(ctx))
	in, err := j.Subscriber.Subscribe(inner, topic)
	if err != nil {
		end()
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	out := make(chan *message.Message)
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		stop()
	}
	j.stops = append(j.stops, stop)
	j.open++
	j.topics.Go(func() {
		defer close(out) // the router takes this for the end of the handler, and its process may end then
		defer end()
		if !j.handOn(ctx, in, out) {
			end()
		}
		if j.leave() {
			_ = j.closeOnce() // writes down what was acknowledged
		} else { // others may go on with the subscriber
			defer time.AfterFunc(j.timeout/4, end).Stop()
		}
		for range in { // what comes is not acknowledged, and comes again
		}
	})
	return out, nil
}

// leave reports whether no other topic is handed on.
func (j *joinable) leave() (last bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.open--
	return j.open == 0
}

// handOn returns when ctx has ended, and reports whether no handler is at work: a transaction brings one message after the other.
func (j *joinable) handOn(ctx context.Context, in <-chan *message.Message, out chan<- *message.Message) (idle bool) {
	for ctx.Err() == nil {
		var msg *message.Message
		select {
		case msg = <-in:
		case <-ctx.Done():
		}
		if msg == nil {
			return true
		}
		delivered := msg.Context()
		msg.SetContext(delivery.Mark(delivered))
		select {
		case out <- msg:
		case <-ctx.Done():
			return true
		}
		if !settled(delivered, msg, ctx.Done()) {
			late := time.NewTimer(j.timeout)
			defer late.Stop()
			return settled(delivered, msg, late.C)
		}
	}
	return true
}

// settled waits until the subscriber has its answer, or no longer wants one.
func settled[T any](delivered context.Context, msg *message.Message, until <-chan T) bool {
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
	case <-delivered.Done():
	case <-until:
		return false
	}
	return true
}

// Close is called for each handler.
func (j *joinable) Close() error {
	j.mu.Lock()
	j.closed = true
	for _, stop := range j.stops {
		stop()
	}
	j.mu.Unlock()
	j.topics.Wait()
	return j.closeOnce()
}
