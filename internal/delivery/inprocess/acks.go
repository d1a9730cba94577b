package inprocess

import (
	"context"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Outcome is the result of [Acks.Wait].
type Outcome int

const (
	// Unacked means that a subscription or the wait has ended first. The message must be published again.
	Unacked Outcome = iota
	// Acked means that every receiver has acked the message.
	Acked
	// Dropped means that a wrapper has not passed the message to some receiver. All others have acked it.
	Dropped
)

// Acks are the acks that an audience owes for one message.
type Acks struct {
	expectations []*expectation
}

// expectation is one receiver's part of [Acks].
type expectation struct {
	receiver  *Receiver
	id        string
	isWrapped bool // a wrapper of the publisher or the subscriber can drop the message, or change its topic or ID

	delivered  *message.Message // the copy whose ack counts, or nil before the first; guarded by receiver.mu
	redirected chan struct{}    // signaled when delivered changes
}

// Expect must be called before the message with the given ID is published. The caller must call [Acks.Forget].
func (a Audience) Expect(id string) Acks {
	var acks Acks
	for _, r := range a.receivers {
		e := &expectation{
			receiver:   r,
			id:         id,
			isWrapped:  a.wrappedPublisher || len(r.subscription.Layers) > 1,
			redirected: make(chan struct{}, 1),
		}
		acks.expectations = append(acks.expectations, e)

		r.mu.Lock()
		r.expected[id] = append(r.expected[id], e)
		r.mu.Unlock()
	}

	return acks
}

// Forget stops watching for the message.
func (a Acks) Forget() {
	for _, e := range a.expectations {
		r := e.receiver

		r.mu.Lock()
		r.expected[e.id] = slices.DeleteFunc(r.expected[e.id], func(other *expectation) bool { return other == e })
		if len(r.expected[e.id]) == 0 {
			delete(r.expected, e.id)
		}
		r.mu.Unlock()
	}
}

// Wait waits for the acks. A receiver may take any time, but a wrapper has only transitTimeout to pass the message to
// an idle receiver.
func (a Acks) Wait(ctx context.Context, transitTimeout time.Duration) Outcome {
	outcome := Acked
	for _, e := range a.expectations {
		switch e.wait(ctx, transitTimeout) {
		case Unacked:
			return Unacked
		case Dropped:
			outcome = Dropped
		case Acked:
		}
	}

	return outcome
}

func (e *expectation) wait(ctx context.Context, transitTimeout time.Duration) Outcome {
	var overdue <-chan time.Time
	if e.isWrapped {
		overdue = time.Tick(transitTimeout)
	}

	for {
		// The end is read before the ack, so that an ack just before the end still counts.
		ended := ctx.Err() != nil || isClosed(e.receiver.subscription.Ended)
		acked := e.ackOfDelivered()
		if isClosed(acked) {
			return Acked
		}
		if ended {
			return Unacked
		}

		select {
		case <-acked:
		case <-e.redirected:
		case <-e.receiver.subscription.Ended:
		case <-ctx.Done():
		case <-overdue:
			if e.isDropped() {
				return Dropped
			}
		}
	}
}

// ackOfDelivered returns the channel that the receiver's ack closes, or nil if the message has not arrived.
func (e *expectation) ackOfDelivered() <-chan struct{} {
	e.receiver.mu.Lock()
	defer e.receiver.mu.Unlock()

	if e.delivered == nil {
		return nil
	}
	return e.delivered.Acked()
}

// isDropped reports whether nothing but a wrapper explains why an overdue message has not arrived. It may also wait
// behind an unacked message, or the subscription may have stopped reading.
func (e *expectation) isDropped() bool {
	r := e.receiver
	return !r.isBusy() && e.ackOfDelivered() == nil && !isClosed(r.subscription.Stopping)
}
