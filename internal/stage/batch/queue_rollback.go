package batch

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// A rollback undoes a handler's writes, but not its changes to what the application's middlewares have put in the
// context, such as an ORM session. This file sends the messages of a rolled-back transaction through those middlewares again
// before their handler reruns.

// A pendingReturn is a message that is passing the application's middlewares again, while its leader waits.
type pendingReturn struct {
	delivery  *delivery.Delivery
	passEnded <-chan struct{} // closed also if the pass does not reach the queue, as when a middleware rejects it
	returned  chan *member    // has room for the new member
}

// rerunMiddlewares takes the members of a rolled-back transaction, and returns those that the leader must handle next,
// in the same order. It replaces each member whose handler has run with the one that a new pass through the
// application's middlewares produces.
//
// A member is omitted if its pass ends early, or takes longer than maxQueueWait. That limit also prevents a deadlock with
// a middleware that makes the message wait for another in the queue. A late message gets a separate transaction.
func (q *memberQueue) rerunMiddlewares(members []*member) (next []*member) {
	pending := map[*member]*pendingReturn{}
	for _, m := range members {
		if p := q.sendBack(m); p != nil {
			pending[m] = p
		}
	}
	if len(pending) == 0 {
		return members
	}

	limit, cancel := context.WithTimeout(context.Background(), maxQueueWait)
	defer cancel()

	for _, m := range members {
		if p := pending[m]; p != nil {
			m = q.awaitReturn(limit, p)
		}
		if m != nil {
			next = append(next, m)
		}
	}

	return next
}

// sendBack ends the pass of m with [delivery.ErrRolledBack]. It returns nil if m keeps its pass instead, because its
// context is unused or canceled, or because no stage would begin another, as on a plain Watermill router.
func (q *memberQueue) sendBack(m *member) *pendingReturn {
	if !m.hasUsedCtx || m.ctx.Err() != nil {
		return nil
	}

	d := delivery.OfMessage(m.msg)
	passEnded, ok := d.RequestPass()
	if !ok {
		return nil
	}

	p := &pendingReturn{delivery: d, passEnded: passEnded, returned: make(chan *member, 1)}

	q.mu.Lock()
	defer q.mu.Unlock()

	if q.returning == nil {
		q.returning = map[*delivery.Delivery]*pendingReturn{}
	}
	q.returning[d] = p

	m.result = delivery.ErrRolledBack
	m.sendFinished()
	return p
}

// awaitReturn returns the new member of p, or nil if its pass ends without one or limit expires.
func (q *memberQueue) awaitReturn(limit context.Context, p *pendingReturn) *member {
	select {
	case m := <-p.returned:
		return m
	case <-p.passEnded:
	case <-limit.Done():
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.returning, p.delivery)

	// The message may have returned just before the deletion, and would then wait for an answer indefinitely.
	select {
	case m := <-p.returned:
		return m
	default:
		return nil
	}
}

// returnToLeader passes m to the leader that has sent its delivery back. It reports false if no leader is waiting for it.
func (q *memberQueue) returnToLeader(m *member) bool {
	d := delivery.OfMessage(m.msg)

	q.mu.Lock()
	defer q.mu.Unlock()

	p := q.returning[d]
	if p == nil {
		return false
	}

	delete(q.returning, d)
	p.returned <- m
	return true
}

// ShieldFromRollbacks returns m, changed so that it sees a success instead of [delivery.ErrRolledBack].
func ShieldFromRollbacks(m message.HandlerMiddleware) message.HandlerMiddleware {
	return rollbackShield{shielded: m}.wrap
}

// A rollbackShield keeps [delivery.ErrRolledBack] from a middleware of Watermill that takes every error for a failure
// of the message, such as PoisonQueue. That middleware sees a success instead, so it must not act on one. The
// middlewares around it still get the error.
type rollbackShield struct{ shielded message.HandlerMiddleware }

func (s rollbackShield) wrap(next message.HandlerFunc) message.HandlerFunc {
	shielded := s.shielded(func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.FromContext(msg.Context())
		produced, err := next(msg)
		if d.IsEndingPass() {
			return nil, nil
		}
		return produced, err
	})

	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.FromContext(msg.Context())
		produced, err := shielded(msg)
		if d.IsEndingPass() {
			return nil, delivery.ErrRolledBack
		}
		return produced, err
	}
}
