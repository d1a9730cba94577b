package fake

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Queue delivers a limited number of messages at a time to each subscription. A nacked message keeps
// its place, and is redelivered immediately. The payload of a message is its ID.
type Queue struct {
	inFlight                int
	ids                     chan string
	payload                 func(id string) []byte
	deliveries, acks, nacks atomic.Int64
}

// NewQueue returns a queue that delivers inFlight messages at a time, and buffers capacity more.
func NewQueue(inFlight, capacity int) *Queue {
	return &Queue{inFlight: inFlight, ids: make(chan string, capacity), payload: func(id string) []byte { return []byte(id) }}
}

// Send adds a message for each ID. It blocks while the queue is full.
func (q *Queue) Send(ids ...string) {
	for _, id := range ids {
		q.ids <- id
	}
}

// Deliveries returns the number of deliveries, including redeliveries.
func (q *Queue) Deliveries() int { return int(q.deliveries.Load()) }

// Acks returns the number of acked deliveries.
func (q *Queue) Acks() int { return int(q.acks.Load()) }

// Nacks returns the number of nacked deliveries.
func (q *Queue) Nacks() int { return int(q.nacks.Load()) }

// Subscribe implements [message.Subscriber].
func (q *Queue) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	var workers sync.WaitGroup
	for range q.inFlight {
		workers.Go(func() {
			for ctx.Err() == nil {
				select {
				case id := <-q.ids:
					q.deliverUntilAcked(ctx, out, id)
				case <-ctx.Done():
				}
			}
		})
	}

	go func() { workers.Wait(); close(out) }()
	return out, nil
}

// Close implements [message.Subscriber].
func (*Queue) Close() error { return nil }

func (q *Queue) deliverUntilAcked(ctx context.Context, out chan<- *message.Message, id string) {
	for {
		q.deliveries.Add(1)

		switch acked, err := Deliver(ctx, out, message.NewMessageWithContext(ctx, id, q.payload(id))); {
		case err != nil:
			return
		case acked:
			q.acks.Add(1)
			return
		}

		q.nacks.Add(1)
	}
}

// Partition is a queue that delivers one message at a time, as Watermill's Kafka subscriber does.
type Partition struct {
	*Queue

	// NoPayload makes the messages empty. By default, their payload is "{}".
	NoPayload bool
}

// NewPartition returns a partition that contains a message for each ID.
func NewPartition(ids ...string) *Partition {
	p := &Partition{Queue: NewQueue(1, len(ids))}
	p.payload = func(string) []byte {
		if p.NoPayload {
			return nil
		}
		return []byte("{}")
	}

	p.Queue.Send(ids...)
	return p
}

// Send adds a message. It may block until a subscription takes the message.
func (p *Partition) Send(id string) { p.Queue.Send(id) }

// Deliver sends msg to out and waits for its ack or nack. It returns an error if ctx ends first.
func Deliver(ctx context.Context, out chan<- *message.Message, msg *message.Message) (acked bool, err error) {
	select {
	case out <- msg:
	case <-ctx.Done():
		return false, ctx.Err()
	}

	select {
	case <-msg.Acked():
		return true, nil
	case <-msg.Nacked():
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
