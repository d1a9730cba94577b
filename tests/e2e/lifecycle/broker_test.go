//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	traits "github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// broker is an in-process subscriber for one topic.
type broker struct {
	in     chan *message.Message
	closed chan struct{}
	once   sync.Once
}

func newBroker() *broker {
	return &broker{in: make(chan *message.Message), closed: make(chan struct{})}
}

func (b *broker) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	if rescue := traits.OfferRescue(ctx); rescue != nil {
		rescue.EndScan()
	}

	go func() {
		defer close(out)

		for {
			select {
			case msg := <-b.in:
				if delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit {
					msg.SetContext(delivery.WithBrokerInfo(ctx, delivery.BrokerInfo{NearDeliveryLimit: true}))
				} else {
					msg.SetContext(ctx)
				}

				select {
				case out <- msg:
				case <-ctx.Done():
				}

			case <-ctx.Done():
				return
			case <-b.closed:
				return
			}
		}
	}()

	return out, nil
}

func (b *broker) Close() error {
	b.once.Do(func() { close(b.closed) })
	return nil
}

// orderedBroker is a broker that declares an order and a short ack deadline.
type orderedBroker struct{ *broker }

func (orderedBroker) InOrder() bool              { return true }
func (orderedBroker) AckDeadline() time.Duration { return 2 * time.Millisecond }

// deliver sends copies of a message until a copy is acknowledged. With rescue, the first copy is close to a delivery limit.
func (b *broker) deliver(original *message.Message, rescue bool) error {
	deadline := time.After(*timeout)
	msg := original.Copy()
	in := b.in

	if rescue {
		msg.SetContext(delivery.WithBrokerInfo(context.Background(), delivery.BrokerInfo{NearDeliveryLimit: true}))
	}

	for {
		select {
		case in <- msg:
			in = nil
		case <-msg.Acked():
			return nil
		case <-msg.Nacked():
			msg = original.Copy()
			in = b.in
		case <-deadline:
			return fmt.Errorf("stuck: %s is never acknowledged", idOf(original))
		}
	}
}

// sink is a publisher that counts messages by id.
type sink struct {
	mu       sync.Mutex
	byID     map[string]int
	receipts []int // in the order of publication
}

func newSink() *sink { return &sink{byID: map[string]int{}} }

func (s *sink) Publish(_ string, messages ...*message.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, msg := range messages {
		s.byID[idOf(msg)]++
		if run, err := strconv.Atoi(msg.Metadata.Get("run")); err == nil {
			s.receipts = append(s.receipts, run)
		}
	}

	return nil
}

func (s *sink) Close() error { return nil }

func (s *sink) counts() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byID)
}

func (s *sink) publishedReceipts() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.receipts)
}
