//go:build extended

package invisible_test

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// queue is a broker's queue. A message keeps its position until it is acked.
type queue struct {
	mu      sync.Mutex
	entries []*entry
	changed chan struct{}
}

type entry struct {
	msg                  *message.Message
	unacked, redelivered bool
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

// take returns the first message that may be delivered and its ordering key, or nil.
func (q *queue) take(inFlight int, keyOf broker.KeyFunc) (*entry, string) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if count(q.entries, func(e *entry) bool { return e.unacked }) >= inFlight {
		return nil, ""
	}

	busy := map[string]bool{}
	for _, e := range q.entries {
		key := ""
		if keyOf != nil {
			key = keyOf(e.msg)
		}

		if !e.unacked && !busy[key] {
			e.unacked = true
			return e, key
		}

		busy[key] = key != ""
	}

	return nil, ""
}

// subscriber consumes a queue one message at a time. The router infers its traits from its name.
type subscriber struct {
	name   string
	queue  *queue
	stop   context.CancelFunc
	active sync.WaitGroup
}

func (s *subscriber) String() string             { return s.name }
func (s *subscriber) Unwrap() message.Subscriber { return broker.NamedSubscriber(s.name) }

func (s *subscriber) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	return s.consume(ctx, 1, nil, &broker.Suspension{}), nil
}

func (s *subscriber) Close() error {
	if s.stop != nil {
		s.stop()
	}
	s.active.Wait()
	return nil
}

func (s *subscriber) consume(ctx context.Context, inFlight int, keyOf broker.KeyFunc, suspension *broker.Suspension) <-chan *message.Message {
	ctx, s.stop = context.WithCancel(ctx)
	out := make(chan *message.Message)
	s.active.Go(func() {
		var deliveries sync.WaitGroup
		defer close(out)
		defer deliveries.Wait()

		for ctx.Err() == nil {
			var recheck <-chan time.Time
			if suspension.Active() {
				recheck = time.After(250 * time.Millisecond)
			} else if e, key := s.queue.take(inFlight, keyOf); e != nil {
				msg := e.msg.Copy()
				broker.MarkRedelivered(msg, e.redelivered)
				msg.SetContext(ctx)

				if keyOf != nil {
					msg.SetContext(delivery.WithBrokerInfo(ctx, delivery.BrokerInfo{IsOrderedByKey: true, OrderingKey: key}))
				}

				select {
				case out <- msg:
				case <-ctx.Done():
				}

				deliveries.Go(func() { s.settle(ctx, e, msg) })
				continue
			}

			select {
			case <-s.queue.changed:
			case <-recheck:
			case <-ctx.Done():
			}
		}
	})

	return out
}

func (s *subscriber) settle(ctx context.Context, e *entry, msg *message.Message) {
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
		time.Sleep(100 * time.Millisecond)
	case <-ctx.Done():
	}

	s.queue.update(func() {
		select {
		case <-msg.Acked():
			s.queue.entries = slices.DeleteFunc(s.queue.entries, func(other *entry) bool { return other == e })
		default:
			e.unacked = false
			e.redelivered = true
		}
	})
}

// rabbit behaves like the subscriber of package rabbitmq.
type rabbit struct {
	*subscriber
	inFlight int
	suspends bool
}

func (r rabbit) InOrder() bool               { return r.inFlight == 1 }
func (r rabbit) InFlight() int               { return r.inFlight }
func (rabbit) GiveBack(msg *message.Message) { msg.Nack() }

func (r rabbit) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	var keyOf broker.KeyFunc
	if !r.InOrder() {
		keyOf = broker.OfferKeyOrder(ctx)
	}
	suspension := &broker.Suspension{RetainsBacklog: r.suspends, Requeue: r.GiveBack}
	return r.consume(broker.OfferSuspension(ctx, suspension), r.inFlight, keyOf, suspension), nil
}
