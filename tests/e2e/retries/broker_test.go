package retries_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

type transportKey struct{}

// broker is an in-process subscriber. It moves the metadata entry "transport" into the context of the message.
type broker struct {
	t   *testing.T
	ctx context.Context
	out chan *message.Message
}

func newBroker(t *testing.T) *broker { return &broker{t: t, out: make(chan *message.Message, 1)} }

func (b *broker) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	b.ctx = ctx
	context.AfterFunc(ctx, func() { close(b.out) })
	return b.out, nil
}

func (b *broker) Close() error { return nil }

// push delivers a copy of original and returns the copy.
func (b *broker) push(original *message.Message) *message.Message {
	m := original.Copy()
	m.SetContext(b.ctx)
	if value, ok := m.Metadata["transport"]; ok {
		m.SetContext(context.WithValue(b.ctx, transportKey{}, value))
	}
	delete(m.Metadata, "transport")
	b.out <- m
	return m
}

// acked waits for the answer to a delivery.
func (b *broker) acked(m *message.Message) bool {
	b.t.Helper()

	select {
	case <-m.Acked():
		return true
	case <-m.Nacked():
	case <-time.After(time.Minute):
		b.t.Fatalf("no answer for %s", m.UUID)
	}

	return false
}

// send delivers messages in order and requires an ack for each.
func (b *broker) send(messages ...*message.Message) {
	b.t.Helper()
	for _, m := range messages {
		require.True(b.t, b.acked(b.push(m)), "%s was nacked", m.UUID)
	}
}

// recorder is a concurrent list. As a publisher it records payloads.
type recorder struct {
	mu    sync.Mutex
	items []*string
}

func (r *recorder) add(item string) { r.reserve(item)() }

// reserve fixes the position of an item that is confirmed later, because commit hooks can run in any order.
func (r *recorder) reserve(item string) (confirm func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	at := len(r.items)
	r.items = append(r.items, nil)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.items[at] = &item
	}
}

func (r *recorder) all() (items []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, item := range r.items {
		if item != nil {
			items = append(items, *item)
		}
	}
	return items
}

func (r *recorder) Publish(_ string, messages ...*message.Message) error {
	for _, m := range messages {
		r.add(string(m.Payload))
	}
	return nil
}

func (r *recorder) Close() error { return nil }

// msg returns a message whose payload is its id. metadata alternates keys and values.
func msg(id string, metadata ...string) *message.Message { return withPayload(id, id, metadata...) }

func withPayload(id, payload string, metadata ...string) *message.Message {
	m := message.NewMessage(id, []byte(payload))
	for pair := range slices.Chunk(metadata, 2) {
		m.Metadata[pair[0]] = pair[1]
	}
	return m
}

func ordered(id string) *message.Message { return msg(id, "order", "o1") }

// keyed returns a message with the same idempotency key as all other keyed messages.
func keyed(id string) *message.Message { return msg(id, "key", "k1") }

// decode removes the first byte of the payload, so decoding twice corrupts it.
func decode(m *message.Message) { m.Payload = m.Payload[1:] }

// before returns a middleware that calls fn and rejects the message if fn fails.
func before(fn func(*message.Message) error) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			if err := fn(m); err != nil {
				return nil, err
			}
			return next(m)
		}
	}
}
