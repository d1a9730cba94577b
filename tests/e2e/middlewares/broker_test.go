//go:build extended

package middlewares_test

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// queue is a broker's queue. A message keeps its position until it is acked.
type queue struct {
	inFlight int
	changed  chan struct{}

	mu      sync.Mutex
	entries []*entry
}

type entry struct {
	msg     *message.Message
	unacked bool
}

func (q *queue) update(change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change()
	select {
	case q.changed <- struct{}{}:
	default:
	}
}

func (q *queue) add(msg *message.Message) {
	q.update(func() { q.entries = append(q.entries, &entry{msg: msg}) })
}

func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.entries)
}

// take returns the next message that may be delivered, or nil.
func (q *queue) take() *entry {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, e := range q.entries[:min(q.inFlight, len(q.entries))] {
		if !e.unacked {
			e.unacked = true
			return e
		}
	}

	return nil
}

// subscriber consumes a queue.
type subscriber struct {
	*queue
	stop   context.CancelFunc
	active sync.WaitGroup
}

func (s *subscriber) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	ctx, s.stop = context.WithCancel(ctx)
	out := make(chan *message.Message)
	s.active.Go(func() {
		defer close(out)

		for ctx.Err() == nil {
			e := s.take()
			if e == nil {
				select {
				case <-s.changed:
				case <-ctx.Done():
				}
				continue
			}

			msg := e.msg.Copy()
			msg.SetContext(ctx)

			select {
			case out <- msg:
			case <-ctx.Done():
			}

			s.active.Go(func() { s.settle(ctx, e, msg) })
		}
	})

	return out, nil
}

func (s *subscriber) settle(ctx context.Context, e *entry, msg *message.Message) {
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
		time.Sleep(time.Second)
	case <-ctx.Done():
	}

	s.update(func() {
		select {
		case <-msg.Acked():
			s.entries = slices.DeleteFunc(s.entries, func(other *entry) bool { return other == e })
		default:
			e.unacked = false
		}
	})
}

func (s *subscriber) Close() error {
	if s.stop != nil {
		s.stop()
	}
	s.active.Wait()
	return nil
}
