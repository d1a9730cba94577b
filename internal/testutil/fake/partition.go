package fake

import (
	"context"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Partition delivers one message at a time and redelivers a nacked message before any other, as
// Watermill's Kafka subscriber does.
type Partition struct {
	// NoPayload makes the messages empty. By default, their payload is "{}".
	NoPayload bool

	ids        chan string
	deliveries atomic.Int64
}

// NewPartition returns a partition that contains a message for each ID.
func NewPartition(ids ...string) *Partition {
	p := &Partition{ids: make(chan string, len(ids))}
	for _, id := range ids {
		p.Send(id)
	}
	return p
}

// Send adds a message. It may block until a subscription takes the message.
func (p *Partition) Send(id string) { p.ids <- id }

// Deliveries returns the number of deliveries, including redeliveries.
func (p *Partition) Deliveries() int { return int(p.deliveries.Load()) }

// Subscribe implements [message.Subscriber].
func (p *Partition) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	go func() {
		defer close(out)
		for {
			select {
			case id := <-p.ids:
				if !p.deliverUntilAcked(ctx, out, id) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return out, nil
}

// Close implements [message.Subscriber].
func (*Partition) Close() error { return nil }

func (p *Partition) deliverUntilAcked(ctx context.Context, out chan<- *message.Message, id string) bool {
	for {
		msg := message.NewMessageWithContext(ctx, id, []byte("{}"))
		if p.NoPayload {
			msg.Payload = nil
		}
		p.deliveries.Add(1)
		if acked, err := Deliver(ctx, out, msg); acked || err != nil {
			return acked
		}
	}
}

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
