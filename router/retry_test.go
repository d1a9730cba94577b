package router_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// runPlan says which deliveries fail.
type runPlan struct {
	fails map[string]int // the number of failures, by message ID
	after []string       // the messages in fails keep failing until these have run
	err   error          // of a failure; errPlanned by default
	last  string         // the message whose success closes done
}

// runRecorder records the messages that a handler receives, and fails them according to its plan.
type runRecorder struct {
	runPlan
	done chan struct{}

	mu    sync.Mutex
	order []string
}

func newRunRecorder(plan runPlan) *runRecorder {
	if plan.err == nil {
		plan.err = errPlanned
	}
	return &runRecorder{runPlan: plan, done: make(chan struct{})}
}

func (r *runRecorder) handle(msg *message.Message) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.order = append(r.order, msg.UUID)

	left, fails := r.fails[msg.UUID]
	othersPending := slices.ContainsFunc(r.after, func(id string) bool { return !slices.Contains(r.order, id) })
	if left > 0 || (fails && othersPending) {
		r.fails[msg.UUID] = max(left-1, 0)
		return r.err
	}

	if msg.UUID == r.last {
		close(r.done)
	}

	return nil
}

func (r *runRecorder) got() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string{}, r.order...)
}

// steppingAside moves a failed message to the inbox, whatever the subscriber's ordering.
var steppingAside = router.SubscriberConfig{Retry: router.Retry{Aside: router.On}}

func withPauses(all ...time.Duration) func(*router.Config) {
	return func(c *router.Config) { c.Retry.Pauses = all }
}

// withManyPauses configures enough retries for a message that fails until others have run, even on a slow machine.
func withManyPauses(c *router.Config) {
	c.Retry.Pauses = slices.Repeat([]time.Duration{20 * time.Millisecond}, 3000)
}

// B6: in every mode, a failed message waits in the inbox for its retry while other messages are handled.
func TestB6_FailedMessageStepsAside(t *testing.T) {
	for _, mode := range []string{"transactional", "leased", "batch"} {
		t.Run(mode, func(t *testing.T) {
			b := newBench(t, withManyPauses)
			in := make(chan *message.Message)
			runs := newRunRecorder(runPlan{fails: map[string]int{"fails": 2}, after: []string{"a", "b"}, last: "fails"})

			var subscriber message.Subscriber = fake.Subscriber(in)
			switch mode {
			case "batch":
				b.AddBatchHandler("h", "in", subscriber, router.BatchConfig{},
					func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
						for i, msg := range messages {
							if err := runs.handle(msg); err != nil {
								return nil, middleware.BatchError{i: err}
							}
						}
						return nil, nil
					})
			case "leased":
				leased := router.Configure(subscriber, router.SubscriberConfig{Mode: router.Leased})
				b.AddConsumerHandler("h", "in", leased, runs.handle)
			default:
				b.AddConsumerHandler("h", "in", subscriber, runs.handle)
			}

			stop := testutil.Run(t, b)
			var sent []*message.Message
			// Concurrent deliveries show that the subscription is unordered.
			for _, id := range []string{"fails", "a", "b"} {
				msg := message.NewMessage(id, []byte("{}"))
				sent = append(sent, msg)
				in <- msg
			}

			for _, msg := range sent {
				testutil.Receive(t, "the message's ack", msg.Acked())
			}

			rows := b.log.Count("debug", "tried again later", "next_try_at")
			testutil.Receive(t, "the last message's success", runs.done)
			stop()

			assert.GreaterOrEqual(t, rows, 1, "a line says when the next try is")
			assert.True(t, b.handled(t, "h", "fails"))
			assert.Equal(t, "fails", runs.got()[len(runs.got())-1])

			stored := b.storedCounts(t, "h")
			assert.Zero(t, stored.Waiting)
		})
	}
}

// B6: if the subscriber delivers one message at a time, a failed message is retried in place, which preserves the
// order.
func TestB6_FailedMessageOfAPartition(t *testing.T) {
	for _, aside := range []router.Switch{router.Auto, router.Off} {
		t.Run(aside.String(), func(t *testing.T) {
			schedule := withPauses(20*time.Millisecond, time.Millisecond, 300*time.Millisecond)
			b := newBench(t, schedule, func(c *router.Config) { c.Retry.Aside = aside })
			p := fake.NewPartition("a", "b", "c")
			runs := newRunRecorder(runPlan{fails: map[string]int{"a": 3}, last: "c"})
			b.AddConsumerHandler("h", "in", p, runs.handle)

			stop := testutil.Run(t, b)
			testutil.Receive(t, "the last message's success", runs.done)
			stop()

			assert.Equal(t, []string{"a", "a", "a", "a", "b", "c"}, runs.got())
			assert.Equal(t, 3, p.Deliveries(), "tried again without another delivery, which the broker might count")
		})
	}
}

// B6: with Retry.Aside on, a failed message waits in the inbox even if the subscriber delivers one message at a time.
func TestB6_FailedMessageOfAPartitionStepsAside(t *testing.T) {
	b := newBench(t, withManyPauses, func(c *router.Config) { c.Retry.Aside = router.On })
	p := fake.NewPartition("a", "b", "c")
	runs := newRunRecorder(runPlan{fails: map[string]int{"a": 3}, after: []string{"b", "c"}, last: "a"})
	b.AddConsumerHandler("h", "in", p, runs.handle)

	stop := testutil.Run(t, b)
	testutil.Receive(t, "the last message's success", runs.done)
	stop()

	assert.Equal(t, 3, p.Deliveries(), "each was acknowledged at once")
}

// B6: a message that waits in place for its retry moves to the inbox as soon as the subscriber delivers another
// message.
func TestB6_HeldMessageLetsOthersPass(t *testing.T) {
	b := newBench(t, withPauses(time.Hour))
	in := make(chan *message.Message)
	runs := newRunRecorder(runPlan{fails: map[string]int{"a": 1}, last: "b"})
	b.AddConsumerHandler("h", "in", fake.Subscriber(in), runs.handle)

	stop := testutil.Run(t, b)
	first := message.NewMessage("a", nil)
	second := message.NewMessage("b", nil)
	in <- first
	testutil.EventuallyEqual(t, "the first run", 1, func() int { return len(runs.got()) })

	in <- second
	testutil.Receive(t, "the first message's ack", first.Acked())
	testutil.Receive(t, "the second message's ack", second.Acked())
	stop()

	stored := b.storedCounts(t, "h")
	assert.EqualValues(t, 1, stored.Waiting)
}

// B6: each retry receives the original payload, even if the handler modified it in place.
func TestB6_PayloadThatAHandlerChangesInItsPlace(t *testing.T) {
	b := newBench(t, withPauses(time.Millisecond, time.Millisecond), func(c *router.Config) { c.Retry.Tries = 2 })
	got := make(chan string, 10)
	runs := 0
	b.AddConsumerHandler("h", "in", router.Configure(b.subscriber(), steppingAside), func(msg *message.Message) error {
		got <- string(msg.Payload)
		clear(msg.Payload)
		runs++
		if runs < 6 {
			return errPlanned
		}
		return nil
	})

	testutil.Run(t, b)
	b.publish(t, "in", "m")
	for range 6 {
		assert.Equal(t, "{}", testutil.Receive(t, "a handled message", got))
	}
}

// B6: a message with an ordering key also stays unacked while the store is unavailable, because the broker might
// drop it after a nack.
func TestB6_StoreIsAwayForAMessageWithAnOrderingKey(t *testing.T) {
	var away *flakyOrderingInbox
	b := newBench(t, func(c *router.Config) {
		away = &flakyOrderingInbox{Inbox: storeapi.InboxOf(c.Inbox)}
		c.Inbox = inboxtest.WithProtocol(c.Inbox, away)
	})

	in := make(chan *message.Message)
	cfg := router.SubscriberConfig{OrderingKey: func(*message.Message) string { return "k" }}
	b.AddConsumerHandler("h", "in", router.Configure(fake.Subscriber(in), cfg), doNothing)

	stop := testutil.Run(t, b)
	msg := message.NewMessage("m", nil)
	in <- msg
	testutil.Receive(t, "the message's ack", msg.Acked())

	assert.EqualValues(t, 2, away.asked.Load())
	assert.True(t, b.log.Has("error", "The message stays unacked while the lookup is retried", "message_uuid=m"), b.log)

	// The router closes before the next message's lookup is retried.
	away.asked.Store(0)
	msg = message.NewMessage("n", nil)
	in <- msg
	// The count is 1 only until the lookup is retried.
	testutil.EventuallyEqual(t, "the failed lookup", 1, away.asked.Load, testutil.Every(time.Millisecond))

	stop()
	testutil.Receive(t, "the message's nack", msg.Nacked())
	assert.False(t, b.handled(t, "h", "n"), "an earlier message of its key may wait")
}

// flakyOrderingInbox fails the first call of Behind.
type flakyOrderingInbox struct {
	storeapi.Inbox
	asked atomic.Int64
}

func (a *flakyOrderingInbox) Behind(ctx context.Context, p delivery.Postponed, details delivery.Details) (kept, waits bool, err error) {
	if a.asked.Add(1) == 1 {
		return false, false, errPlanned
	}
	return a.Inbox.Behind(ctx, p, details)
}

// B6: a failed message delays only later messages with the same ordering key.
func TestB6_OrderingKeyWaitsForItsFailedMessage(t *testing.T) {
	b := newBench(t, withManyPauses)
	p := fake.NewPartition("x0", "x1", "y0", "x2", "y1")
	runs := newRunRecorder(runPlan{fails: map[string]int{"x0": 1}, after: []string{"y1"}, last: "x2"})
	cfg := router.SubscriberConfig{
		Retry:       router.Retry{Aside: router.On},
		OrderingKey: func(msg *message.Message) string { return msg.UUID[:1] },
	}
	b.AddConsumerHandler("h", "in", router.Configure(p, cfg), runs.handle)

	stop := testutil.Run(t, b)
	testutil.Receive(t, "the last message's success", runs.done)
	stop()

	got := runs.got()
	assert.Equal(t, []string{"x0", "x1", "x2"}, got[len(got)-3:], "%v", got)
	assert.Equal(t, []string{"y0", "y1"}, slices.DeleteFunc(got[:len(got)-3], func(id string) bool {
		return id == "x0"
	}))
}
