//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TestB14_RejectedDuplicatesMatchModel predicts the charges, refunds and dead messages when a middleware
// rejects messages before the inbox. Each order arrives under several IDs, and is its messages' idempotency key.
// A timeout before the transaction changes nothing, although the middleware replaces its error.
func TestB14_RejectedDuplicatesMatchModel(t *testing.T) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				require.NoError(t, db.clear())

				m := &rejectMachine{
					dead: map[string]string{}, refunds: map[string]string{}, counts: counts,
					sys:        newSystem(&config{}, db),
					subscriber: pick(t, router.SubscriberConfig{}, router.SubscriberConfig{Batch: 4}, router.SubscriberConfig{Mode: router.Leased}),
				}

				t.Logf("batch %d, mode %v", m.subscriber.Batch, m.subscriber.Mode)
				defer func() { require.NoError(t, m.sys.stop()) }()

				m.restart(t)
				for n := range 4 + index(t, 8) {
					m.step(t, n)
					m.compare(t)
				}
			})

			counts.require(t, "restart", "replay", "timeout", "rejected after the charge", "rejected after the refund", "skipped after the refund")
		})
	}
}

// The results of a message that is not skipped.
const (
	charged  = "charged"
	declined = "declined by the handler"
	rejected = "rejected by a middleware"
)

// rejectModel states that an order is charged at most once, and refunded at most once and never after its charge.
// While the dead letter of a refund exists, only a replay can charge its order.
type rejectModel struct {
	effects []string
	dead    map[string]string // the order of each dead message
	refunds map[string]string // by order, the ID of the message whose hook has committed
	counts  coverage
}

// deliver predicts a broker's delivery with a new ID.
func (m *rejectModel) deliver(id, order, result string) {
	_, isCompensated := m.dead[m.refunds[order]]
	if isCompensated && result != rejected {
		m.counts["skipped after the refund"]++
		return
	}

	m.predict(id, order, result)
}

func (m *rejectModel) predict(id, order, result string) {
	paid := slices.Contains(m.effects, "charge "+order)
	refunded := slices.Contains(m.effects, "refund "+order)
	switch {
	case paid && result == rejected: // only a key that has passed the middlewares makes a message a duplicate
		m.counts["rejected after the charge"]++
		m.dead[id] = order
	case paid:
		delete(m.dead, id)
	case result == charged:
		delete(m.dead, id)
		m.effects = append(m.effects, "charge "+order)
	case refunded:
		m.dead[id] = order
		if result == rejected {
			m.counts["rejected after the refund"]++
		}
	default:
		m.dead[id] = order
		m.refunds[order] = id
		m.effects = append(m.effects, "refund "+order)
	}
}

type rejectMachine struct {
	rejectModel
	sys        *system
	subscriber router.SubscriberConfig
	source     *broker
	seqs       map[string]int64 // from the last comparison

	timesOut  atomic.Bool // the next run expires before its transaction
	mu        sync.Mutex
	result    string // of the next deliveries
	committed []string
}

func (m *rejectMachine) restart(t *rapid.T) {
	require.NoError(t, m.sys.stop())
	m.source = newBroker()

	r, err := router.New(router.Config{
		Inbox: m.sys.inbox, Accepted: m.sys.subscriberConfig(""), Retry: router.Retry{Tries: 1, MaxAttempts: 1},
		OnDead: func(ctx context.Context, dead inbox.Dead) error {
			return uow.AfterCommit(ctx, func() { m.record("refund " + string(dead.Payload)) })
		},
	}, nil)
	require.NoError(t, err)

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if m.has(rejected) {
				return nil, middleware.Permanent(errInjected)
			}
			if !m.timesOut.Swap(false) {
				return next(msg)
			}

			ctx, cancel := context.WithTimeout(msg.Context(), 0)
			defer cancel()

			msg.SetContext(ctx)
			_, _ = next(msg)
			return nil, ctx.Err()
		}
	})

	// shortens the hold
	m.subscriber.Transport.AckDeadline = orderedBroker{}.AckDeadline()
	m.subscriber.Ordered = router.Off
	m.subscriber.IdempotencyKey = func(msg *message.Message) (tenant, key string) { return "acme", string(msg.Payload) }
	r.AddConsumerHandler("billing", "orders", router.Configure(m.source, m.subscriber), m.handle)
	require.NoError(t, m.sys.launch(r))
}

func (m *rejectMachine) has(result string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.result == result
}

func (m *rejectMachine) record(effect string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.committed = append(m.committed, effect)
}

func (m *rejectMachine) handle(msg *message.Message) error {
	commit := func() { m.record("charge " + string(msg.Payload)) }
	switch {
	case m.has(declined):
		return middleware.Permanent(errInjected)
	case m.subscriber.Mode == router.Leased:
		commit()
		return nil
	}

	return uow.AfterCommit(msg.Context(), commit)
}

func (m *rejectMachine) step(t *rapid.T, n int) {
	result := pick(t, charged, declined, rejected, rejected)
	m.mu.Lock()
	m.result = result
	m.mu.Unlock()

	m.timesOut.Store(result != rejected && oneIn(t, 3))
	if m.timesOut.Load() {
		t.Logf("time out first")
		m.counts["timeout"]++
	}

	switch {
	case oneIn(t, 8):
		t.Logf("restart")
		m.counts["restart"]++
		m.restart(t)

	case len(m.dead) > 0 && oneIn(t, 4):
		id := pick(t, slices.Sorted(maps.Keys(m.dead))...)
		t.Logf("replay %s (%s)", id, result)
		changed, err := m.sys.inbox.ReplayDead(t.Context(), m.seqs[id])
		require.NoError(t, err)

		if changed.Changed == 0 {
			require.Contains(t, m.effects, "charge "+m.dead[id], "only a duplicate cannot be replayed")
			return
		}

		m.counts["replay"]++
		m.predict(id, m.dead[id], result)

	default:
		id := fmt.Sprint("m", n)
		order := pick(t, "a", "b")
		t.Logf("deliver %s for order %s (%s)", id, order, result)
		require.NoError(t, m.source.deliver(message.NewMessage(id, []byte(order)), false))
		m.deliver(id, order, result)
	}
}

// compare waits until no stored message is due or running, and the system matches the model.
func (m *rejectMachine) compare(t *rapid.T) {
	ctx := t.Context()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		stored, err := m.sys.inbox.Stored(ctx, "billing")
		require.NoError(t, err)
		require.Zero(t, stored.Accepted+stored.Leased+stored.Waiting)

		dead, err := m.sys.inbox.ListDead(ctx, inboxstore.DeadFilter{})
		require.NoError(t, err)

		got := map[string]string{}
		m.seqs = map[string]int64{}
		for _, row := range dead {
			got[row.Envelope.Message.UUID] = row.Envelope.IdempotencyKey
			m.seqs[row.Envelope.Message.UUID] = row.Seq
		}

		m.mu.Lock()
		defer m.mu.Unlock()

		require.Equal(t, m.effects, m.committed)
		require.Equal(t, m.dead, got)
	}, *timeout, time.Millisecond)
}
