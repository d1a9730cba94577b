package stagetest

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// Batches is a fixture that records the calls of a batch function.
type Batches struct {
	*Bench
	BatchConfig middleware.BatchConfig

	mu    sync.Mutex
	Calls []string // the message IDs of each call
}

// NewBatchesOf returns a fixture whose batches wait for n messages.
func NewBatchesOf(t *testing.T, n int) *Batches {
	b := &Batches{Bench: NewBench(t)}
	b.Config.Consumer = ConsumerNamed("consumer")
	b.BatchConfig = middleware.BatchConfig{
		MaxMessages: n,
		Wait:        LongWait,
		Inbox:       b.Config,
		UnitOfWork:  b.TxConfig,
		Order: func(msg *message.Message) uint64 {
			n, _ := strconv.Atoi(msg.Metadata.Get("position"))
			return uint64(n)
		},
	}
	return b
}

// Handler returns a batch handler that writes an effect for each message and then calls fn, which may be nil.
func (b *Batches) Handler(fn middleware.BatchFunc) message.HandlerFunc {
	record := func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		var ids []string
		for _, msg := range messages {
			ids = append(ids, msg.UUID)
			if err := WriteEffect(msg); err != nil {
				return nil, err
			}
		}

		b.mu.Lock()
		b.Calls = append(b.Calls, strings.Join(ids, " "))
		b.mu.Unlock()

		if fn == nil {
			return nil, nil
		}

		return fn(ctx, messages)
	}

	return middleware.Batch(b.Work, b.Store, b.BatchConfig, record)
}

// Deliver calls handler concurrently, with one goroutine per message as Watermill does, and returns the results.
// The metadata entry "position" is the message's index in ids.
func (b *Batches) Deliver(t *testing.T, handler message.HandlerFunc, ids ...string) []error {
	results := make([]error, len(ids))
	var all sync.WaitGroup
	for i, id := range slices.Backward(ids) {
		msg := message.NewMessageWithContext(t.Context(), id, []byte("{}"))
		msg.Metadata.Set("position", strconv.Itoa(i))
		all.Go(func() {
			_, results[i] = handler(msg)
			if msg.Context() != t.Context() || (msg.UUID != id && results[i] != nil) {
				panic("the message was not put back")
			}
		})
	}

	all.Wait()
	return results
}

// RequireHandled delivers messages concurrently, and expects all of them to succeed.
func (b *Batches) RequireHandled(t *testing.T, handler message.HandlerFunc, ids ...string) {
	t.Helper()
	require.NoError(t, errors.Join(b.Deliver(t, handler, ids...)...))
}
