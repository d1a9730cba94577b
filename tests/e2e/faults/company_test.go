//go:build extended

package faults

import (
	"context"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
)

// inCompany surrounds each message with filler messages. The handler of the first filler blocks until the rest are
// delivered, so the message starts a transaction that it shares with the later fillers.
type inCompany struct{ message.Subscriber }

// companyKey is the context key of the function that replaces the handler for a filler message.
type companyKey struct{}

func (c inCompany) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	in, err := c.Subscriber.Subscribe(ctx, topic)
	if err != nil {
		return nil, err
	}

	company := func(does func()) *message.Message {
		return message.NewMessageWithContext(context.WithValue(ctx, companyKey{}, does), watermill.NewUUID(), []byte("{}"))
	}
	out := make(chan *message.Message)
	go func() {
		defer close(out)

		for msg := range in {
			begun := make(chan struct{})
			handedOn := make(chan struct{})
			begin := sync.OnceFunc(func() { close(begun) })
			nothing := func() {}
			for i, m := range []*message.Message{company(func() { begin(); <-handedOn }), msg, company(nothing), company(nothing)} {
				select {
				case out <- m:
				case <-ctx.Done():
					m.Nack()
				}

				if i == 0 {
					select {
					case <-begun:
					case <-ctx.Done():
					}
				}
			}

			close(handedOn)
		}
	}()

	return out, nil
}
