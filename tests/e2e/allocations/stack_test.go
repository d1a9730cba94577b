//go:build extended

package allocations_test

import (
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// If this test fails, a stage has outgrown the reserve of growStack in package pipeline. Move the stage's
// rare cases to a separate function.
func TestDeliveryFitsItsStackReserve(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection shrinks stacks, which moves them too
	batch := router.SubscriberConfig{Batch: 100}
	middlewares := []message.HandlerMiddleware{middleware.CorrelationID}
	for name, with := range map[string]settings{
		"pgx/plain":                   {driver: fixture.PgxNative},
		"pgx/batch":                   {driver: fixture.PgxNative, subscriber: batch},
		"pgx/plain with a middleware": {driver: fixture.PgxNative, middlewares: middlewares},
		"pq/plain with a middleware":  {driver: fixture.PQPrepared, middlewares: middlewares},
		"pq/batch with a middleware":  {driver: fixture.PQPrepared, subscriber: batch, middlewares: middlewares},
	} {
		t.Run(name, func(t *testing.T) {
			var stacks stackWatch
			with.subscriber.Redelivered = stacks.beforeTransaction
			with.inHandler = stacks.inHandler
			s := newService(t, with)
			const n = 200
			s.deliver(t, s.messages(n))
			// The exceptions open a connection, prepare a statement, or find no other message for a shared transaction.
			require.Greater(t, stacks.stayed.Load(), int64(n/2))
		})
	}
}

// stackWatch counts the deliveries whose stack does not grow between the start of the transaction and its commit.
// A stack that grows moves by at least its former size. Both callbacks run in the delivery's goroutine.
type stackWatch struct {
	positions sync.Map // by UUID
	stayed    atomic.Int64
}

func (w *stackWatch) beforeTransaction(msg *message.Message) (redelivered bool) {
	w.positions.Store(msg.UUID, stackPosition())
	return false
}

func (w *stackWatch) inHandler(msg *message.Message) error {
	return uow.AfterCommit(msg.Context(), func() {
		before, _ := w.positions.Load(msg.UUID)
		if distance := stackPosition() - before.(int); max(distance, -distance) < 4<<10 {
			w.stayed.Add(1)
		}
	})
}

func stackPosition() int {
	var local byte
	return int(uintptr(unsafe.Pointer(&local)))
}
