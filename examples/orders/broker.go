package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
)

// The probabilities of duplicate deliveries. Together they duplicate about a third of the messages.
const (
	concurrentDuplicateRate = 0.15 // delivered twice concurrently, as after a consumer rebalance
	lostAckRate             = 0.20 // redelivered after the handler has committed and acked
)

// broker is an in-process broker with at-least-once delivery. It always redelivers a nacked
// message, and sometimes redelivers an acked one, as real brokers do.
type broker struct {
	workers int // limit of unacked deliveries per consumer
	dice    *dice
	count   tally

	mu     sync.Mutex
	queues map[string][]*queue // topic → the queues of its consumers

	unackedCount  atomic.Int64 // deliveries that are queued or being handled
	enqueuedTotal atomic.Int64 // total number of deliveries enqueued
}

func newBroker(workers int, dice *dice, count tally) *broker {
	return &broker{workers: workers, dice: dice, count: count, queues: map[string][]*queue{}}
}

// bind creates a queue for the consumer and returns its subscriber. The queue receives every
// message that is published to the topic afterward.
func (b *broker) bind(consumer, topic string) message.Subscriber {
	b.mu.Lock()
	defer b.mu.Unlock()

	q := newQueue()
	b.queues[topic] = append(b.queues[topic], q)
	return &brokerSubscriber{broker: b, queue: q, consumer: consumer, topic: topic}
}

// Publish implements [message.Publisher].
func (b *broker) Publish(topic string, messages ...*message.Message) error {
	b.mu.Lock()
	queues := b.queues[topic]
	b.mu.Unlock()

	if len(queues) == 0 {
		return fmt.Errorf("broker: no queue is bound to topic %q", topic)
	}

	for _, msg := range messages {
		for _, q := range queues {
			if b.dice.roll("twins "+topic, msg.Payload) < concurrentDuplicateRate {
				b.enqueue(q, delivery{msg: msg.Copy(), duplicated: true}, delivery{msg: msg.Copy(), duplicated: true})
			} else {
				b.enqueue(q, delivery{msg: msg.Copy()})
			}
		}
	}

	return nil
}

// Close implements [message.Publisher]. It does nothing, because the queues are only in memory.
func (b *broker) Close() error { return nil }

func (b *broker) enqueue(q *queue, added ...delivery) {
	b.unackedCount.Add(int64(len(added)))
	b.enqueuedTotal.Add(int64(len(added)))
	q.put(added...)
}

// idle returns the total number of deliveries enqueued, and reports whether the broker is idle. If
// two calls return the same number and true, the broker was idle between them too.
func (b *broker) idle() (enqueued int64, idle bool) {
	enqueued = b.enqueuedTotal.Load()
	return enqueued, b.unackedCount.Load() == 0
}

// brokerSubscriber delivers the messages of one consumer's queue.
type brokerSubscriber struct {
	broker          *broker
	queue           *queue
	consumer, topic string
}

// Subscribe implements [message.Subscriber].
func (s *brokerSubscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if topic != s.topic {
		return nil, fmt.Errorf("broker: the queue of %s is bound to topic %q, not to %q", s.consumer, s.topic, topic)
	}

	out := make(chan *message.Message)
	var workers sync.WaitGroup
	for range s.broker.workers {
		workers.Go(func() {
			for {
				d, ok := s.queue.get(ctx)
				if !ok {
					return
				}
				s.deliver(ctx, d, out)
			}
		})
	}

	go func() {
		workers.Wait()
		close(out)
	}()

	return out, nil
}

// Close implements [message.Subscriber]. It does nothing, because a subscription stops when the
// context passed to Subscribe is canceled.
func (s *brokerSubscriber) Close() error { return nil }

// deliver sends one delivery to the consumer and waits for its ack or nack. It enqueues any
// redelivery before it decrements the count of open deliveries, so that the broker never appears
// idle in between.
func (s *brokerSubscriber) deliver(ctx context.Context, d delivery, out chan<- *message.Message) {
	defer s.broker.unackedCount.Add(-1)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	msg := d.msg.Copy()
	msg.SetContext(ctx)

	select {
	case out <- msg:
		s.broker.count.add(s.consumer, delivered)
	case <-ctx.Done():
		s.broker.enqueue(s.queue, d)
		return
	}

	select {
	case <-msg.Acked():
		if !d.duplicated && s.broker.dice.roll("lost ack "+s.consumer, msg.Payload) < lostAckRate {
			s.broker.enqueue(s.queue, delivery{msg: d.msg, duplicated: true})
		}
	case <-msg.Nacked():
		s.broker.enqueue(s.queue, d)
	case <-ctx.Done():
		s.broker.enqueue(s.queue, d)
	}
}
