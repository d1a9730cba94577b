//go:build extended

package control_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// sameID is a broker's message with the ID "17". Its fields other than the payload are metadata entries.
type sameID struct{ payload, name, tenant, key string }

func (m sameID) message() *message.Message {
	msg := message.NewMessage("17", []byte(m.payload))
	msg.Metadata = message.Metadata{"name": m.name, "tenant": m.tenant, "key": m.key}
	return msg
}

func sameIDOf(msg *message.Message) sameID {
	return sameID{payload: string(msg.Payload), name: msg.Metadata["name"], tenant: msg.Metadata["tenant"], key: msg.Metadata["key"]}
}

func keyInMetadata(msg *message.Message) (tenant, key string) {
	return msg.Metadata["tenant"], msg.Metadata["key"]
}

// reuseConsumer is the consumer "billing". Its handler fails permanently for the payload "invalid", and temporarily
// for "early" while isEarly is set.
type reuseConsumer struct {
	t *testing.T
	stores
	operator *inboxstore.Store

	// These fields apply to the next start.
	router      router.Config
	subscriber  router.SubscriberConfig
	middlewares []message.HandlerMiddleware
	isBatch     bool

	source  fake.Subscriber
	stop    func()
	isEarly atomic.Bool

	mu        sync.Mutex
	committed []sameID
}

func newReuseConsumer(t *testing.T, s stores) *reuseConsumer {
	return &reuseConsumer{
		t:        t,
		stores:   s,
		operator: s.inbox.(*inboxstore.Store),
		router: router.Config{
			Inbox:          s.inbox,
			UnitOfWork:     s.work,
			Accepted:       inboxstore.SubscriberConfig{Poll: 10 * time.Millisecond},
			Retry:          router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}},
			AcceptWarnings: []string{"database_can_lose_messages"},
		},
		subscriber: router.SubscriberConfig{Ordered: router.Off, IdempotencyKey: keyInMetadata},
		stop:       func() {},
	}
}

// restart starts a new router, which remembers nothing of the earlier ones.
func (c *reuseConsumer) restart() {
	c.stop()

	r, err := router.New(c.router, nil)
	require.NoError(c.t, err)
	r.AddMiddleware(c.middlewares...)

	c.source = make(fake.Subscriber)
	subscriber := router.Configure(c.source, c.subscriber)
	if c.isBatch {
		r.AddBatchHandler("billing", "orders", subscriber, router.BatchConfig{}, c.handleBatch)
	} else {
		r.AddConsumerHandler("billing", "orders", subscriber, c.handle)
	}

	c.stop = runUntilCanceled(c.t, r)
}

func (c *reuseConsumer) handle(msg *message.Message) error {
	m := sameIDOf(msg)
	if m.payload == "invalid" {
		return middleware.Permanent(errors.New("invalid"))
	}
	if m.payload == "early" && c.isEarly.Load() {
		return errors.New("too early")
	}

	record := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.committed = append(c.committed, m)
	}

	if c.subscriber.Mode == router.Leased {
		record()
		return nil
	}
	return uow.AfterCommit(msg.Context(), record)
}

func (c *reuseConsumer) handleBatch(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
	for _, msg := range batch {
		if err := c.handle(msg); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// deliver sends the messages together, and waits for their acks.
func (c *reuseConsumer) deliver(messages ...sameID) {
	var sent []*message.Message
	for _, m := range messages {
		msg := m.message()
		c.source <- msg
		sent = append(sent, msg)
	}

	for _, msg := range sent {
		testutil.Receive(c.t, "the message's ack", msg.Acked())
	}
}

func (c *reuseConsumer) handled() []sameID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]sameID{}, c.committed...)
}

func (c *reuseConsumer) deadRows() []inboxstore.DeadRow {
	rows, err := c.operator.ListDead(c.t.Context(), inboxstore.DeadFilter{})
	require.NoError(c.t, err)

	for i, row := range rows { // a list omits the payloads
		rows[i], err = c.operator.ReadDead(c.t.Context(), row.Seq)
		require.NoError(c.t, err)
	}
	return rows
}

func (c *reuseConsumer) dead() (messages []sameID) {
	for _, row := range c.deadRows() {
		messages = append(messages, sameIDOf(row.Envelope.Message))
	}
	return messages
}

// replayAll replays each dead letter by its number, and waits until the given number of messages is handled.
func (c *reuseConsumer) replayAll(wantHandled int) {
	for _, row := range c.deadRows() {
		_, err := c.operator.ReplayDead(c.t.Context(), row.Seq)
		require.NoError(c.t, err)
	}
	testutil.EventuallyEqual(c.t, "the replays", wantHandled, func() int { return len(c.handled()) })
}

func (c *reuseConsumer) pause() {
	_, err := c.inbox.Pause(c.t.Context(), inbox.Pause{Name: "billing"})
	require.NoError(c.t, err)
	c.restart()
}

// forbidDeadHook sets a dead hook that fails the test.
func (c *reuseConsumer) forbidDeadHook() {
	c.router.OnDead = func(context.Context, inbox.Dead) error {
		c.t.Error("the dead hook ran")
		return nil
	}
}

// onReuseConsumers runs a scenario on every store, with a consumer that has not started yet.
func onReuseConsumers(t *testing.T, run func(*testing.T, *reuseConsumer)) {
	onSQL(t, func(t *testing.T, s stores) { run(t, newReuseConsumer(t, s)) })
}

var (
	placedOrder = sameID{payload: "{}", name: "Placed", tenant: "shop-1", key: "order"}

	// Each of these conflicts with placedOrder, and with the others.
	otherOrders = []sameID{
		{payload: "other", name: "Placed"},
		{payload: "{}", name: "Paid"},
		{payload: "{}", name: "Placed", tenant: "shop-2", key: "order"},
		{payload: "{}", name: "Placed", tenant: "shop-1", key: "refund"},
	}

	// reencodedOrder is a duplicate of placedOrder, because of its key.
	reencodedOrder = sameID{payload: "{ }", name: "Placed", tenant: "shop-1", key: "order"}
)

func TestEachConflictBecomesOneDeadLetter(t *testing.T) {
	for name, configure := range map[string]func(*reuseConsumer){
		"transactional":      func(*reuseConsumer) {},
		"leased":             func(c *reuseConsumer) { c.subscriber.Mode = router.Leased },
		"shared transaction": func(c *reuseConsumer) { c.subscriber.Batch = 10 },
		"batch handler":      func(c *reuseConsumer) { c.isBatch = true },
		"advance count":      func(c *reuseConsumer) { c.router.Retry.CountBeforeStart = true },
	} {
		t.Run(name, func(t *testing.T) {
			onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
				configure(c)
				c.forbidDeadHook()
				c.restart()
				c.deliver(placedOrder)

				c.restart()
				for range 2 {
					c.deliver(append([]sameID{placedOrder, reencodedOrder}, otherOrders...)...)
				}

				require.Equal(t, []sameID{placedOrder}, c.handled())
				require.ElementsMatch(t, otherOrders, c.dead())
				require.Contains(t, c.deadRows()[0].LastError, "message_id_reused")

				c.replayAll(1 + len(otherOrders))
				c.deliver(otherOrders...)

				require.ElementsMatch(t, append([]sameID{placedOrder}, otherOrders...), c.handled())
				require.Empty(t, c.dead())
			})
		})
	}
}

func TestConflictsInOneTransactionAreAllKept(t *testing.T) {
	for name, configure := range map[string]func(*reuseConsumer){
		"shared transaction": func(c *reuseConsumer) { c.subscriber.Batch = 10 },
		"batch handler":      func(c *reuseConsumer) { c.isBatch = true },
	} {
		t.Run(name, func(t *testing.T) {
			onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
				configure(c)
				c.restart()

				c.deliver(otherOrders...)

				require.Len(t, c.handled(), 1)
				require.ElementsMatch(t, otherOrders, append(c.handled(), c.dead()...))
			})
		})
	}
}

func rejectEverything(message.HandlerFunc) message.HandlerFunc {
	return func(*message.Message) ([]*message.Message, error) {
		return nil, middleware.Permanent(errors.New("rejected"))
	}
}

func TestConflictIsFoundBeforeTheInboxStage(t *testing.T) {
	for name, keepFromInbox := range map[string]func(*reuseConsumer){
		"paused": (*reuseConsumer).pause,
		"a middleware fails": func(c *reuseConsumer) {
			c.middlewares = append(c.middlewares, rejectEverything)
			c.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
				c.forbidDeadHook()
				c.restart()
				c.deliver(placedOrder)

				keepFromInbox(c)
				for _, m := range append([]sameID{placedOrder, reencodedOrder}, otherOrders...) {
					c.deliver(m)
				}

				require.ElementsMatch(t, otherOrders, c.dead())
			})
		})
	}
}

// The key of an encrypted message is known only after a middleware, which a paused message has not passed.
func TestPausedDuplicateWithALateKeyIsNoConflict(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		c.middlewares = append(c.middlewares, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				msg.Metadata.Set("key", "order")
				return next(msg)
			}
		})
		c.restart()
		c.deliver(sameID{payload: "ciphertext"})
		c.pause()

		resend := sameID{payload: "other ciphertext"}.message()
		c.source <- resend
		_, err := c.inbox.Resume(t.Context(), "billing")
		require.NoError(t, err)
		testutil.Receive(t, "the resend's ack", resend.Acked())

		require.Len(t, c.handled(), 1)
		require.Empty(t, c.dead())
	})
}

func TestRetryWhoseIDIsTakenBecomesDead(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		early := sameID{payload: "early"}
		c.forbidDeadHook()
		c.router.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{50 * time.Millisecond}, MaxAttempts: -1}
		c.isEarly.Store(true)
		c.restart()
		c.deliver(early)

		c.restart()
		c.deliver(placedOrder)

		testutil.EventuallyEqual(t, "the dead letter", 1, func() int { return len(c.dead()) })
		require.Equal(t, []sameID{placedOrder}, c.handled())

		c.isEarly.Store(false)
		c.replayAll(2)
		require.Equal(t, []sameID{placedOrder, early}, c.handled())
	})
}

func TestDeliveryConflictsWithAnAcceptedMessage(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		scheduled := sameID{payload: "scheduled"}
		_, err := c.operator.AcceptOwn(t.Context(), inboxstore.Envelope{
			Consumer: "billing",
			Message:  scheduled.message(), DueAt: time.Now().Add(time.Hour),
		})
		require.NoError(t, err)
		c.restart()

		c.deliver(scheduled, placedOrder)

		require.Empty(t, c.handled())
		require.Equal(t, []sameID{placedOrder}, c.dead())
	})
}

func TestConflictUnderTheFormerNameBecomesDead(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s stores) {
		c := newReuseConsumer(t, s)
		c.restart()
		c.deliver(placedOrder)

		c.router.Service = "shop"
		time.Sleep(2 * time.Millisecond) // only rows from before the switch count
		require.NoError(t, inboxtest.RecordSwitch(t.Context(), s.work, "shop/billing"))
		c.restart()
		c.deliver(append([]sameID{placedOrder, reencodedOrder}, otherOrders...)...)

		require.Equal(t, []sameID{placedOrder}, c.handled())
		require.ElementsMatch(t, otherOrders, c.dead())
	})
}

func TestAcceptedConflictsAreSkipped(t *testing.T) {
	for name, first := range map[string]sameID{"processed": placedOrder, "compensated": {payload: "invalid"}} {
		t.Run(name, func(t *testing.T) {
			onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
				c.router.OnDead = func(context.Context, inbox.Dead) error { return nil }
				c.subscriber.AcceptWarnings = []string{"message_id_reused"}
				c.restart()
				c.deliver(first)

				c.deliver(otherOrders...)

				require.Equal(t, []sameID{first}, append(c.handled(), c.dead()...))
			})
		})
	}
}

func TestConflictWithAnErasedIDStoresNothing(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		c.restart()
		c.deliver(placedOrder)
		_, err := c.operator.Erase(t.Context(), inbox.Erasure{MessageID: "17"})
		require.NoError(t, err)

		c.deliver(otherOrders...)

		require.Equal(t, []sameID{placedOrder}, c.handled())
		require.Empty(t, c.dead())
	})
}

// A middleware that deletes an externally stored payload after a success would make the dead letter useless.
func TestMiddlewareSeesNoSuccessOfAConflict(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		var successes atomic.Int32
		c.middlewares = append(c.middlewares, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if _, err := next(msg); err == nil {
					successes.Add(1)
				}
				return nil, nil // dropping the error must not lose the message either
			}
		})
		c.restart()
		c.deliver(placedOrder)

		c.deliver(otherOrders...)

		require.EqualValues(t, 1, successes.Load())
		require.ElementsMatch(t, otherOrders, c.dead())
	})
}
