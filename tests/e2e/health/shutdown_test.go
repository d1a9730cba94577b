package health

import (
	"context"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestA20_CloseTimeoutIsOneDeadline(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]router.Mode{"transactional": router.Transactional, "leased": router.Leased} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
			closeWithRunningHandlers(t, mode, time.Second, time.Hour, broker, middleware.Joinable(broker, time.Hour))
		})
	}
}

// closeWithRunningHandlers closes a router with handlers on a broker and on the durable inbox.
func closeWithRunningHandlers(t *testing.T, mode router.Mode, ofRouter, ofInbox time.Duration, publisher message.Publisher, broker message.Subscriber) {
	const accepted, workers = 6, 2
	s := newService(t, "pq", 8)
	worker := func(handle message.NoPublishHandlerFunc) *router.Router {
		r, err := router.New(router.Config{Inbox: s.inbox, CloseTimeout: ofRouter, Retry: router.Retry{Tries: 1, MaxAttempts: 1}}, nil)
		require.NoError(t, err)
		stored, err := inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{Consumer: "jobs", Workers: workers, CloseTimeout: ofInbox})
		require.NoError(t, err)
		r.AddConsumerHandler("jobs", "jobs", router.Configure(stored, router.SubscriberConfig{Mode: mode}), handle)
		return r
	}

	for i := range accepted {
		s.accept(t, strconv.Itoa(i))
	}

	started := make(chan context.Context, accepted+1)
	block := func(msg *message.Message) error {
		started <- msg.Context()
		select {
		case <-msg.Context().Done():
		case <-t.Context().Done():
		}
		return context.Canceled
	}

	r := worker(block)
	topic := "orders-" + watermill.NewShortUUID()
	r.AddConsumerHandler("orders", topic, broker, block)
	run(t, r)
	require.NoError(t, publisher.Publish(topic, message.NewMessage("order", []byte("{}"))))

	var running []context.Context
	for range workers + 1 {
		running = append(running, testutil.Receive(t, "a handler's start", started, patiently))
	}

	began := time.Now()
	require.NoError(t, r.Close())
	t.Logf("Close returned after %s", time.Since(began))

	for _, ctx := range running {
		require.Error(t, ctx.Err())
	}

	run(t, worker(func(msg *message.Message) error {
		started <- msg.Context()
		return nil
	}))

	for range accepted { // although each message has only one attempt
		testutil.Receive(t, "a handler's start on the next router", started, patiently)
	}
}

// committingSubscriber is like watermill-sql, which commits an acked message unless it is canceled first.
func committingSubscriber() message.Subscriber {
	messages := make(fake.ManualSubscription, 1)
	messages <- message.NewMessage("order", nil)

	var subscribed context.Context
	subscriber := fake.BeforeSubscribe(messages, func(ctx context.Context) { subscribed = ctx })
	return fake.WithClose(subscriber, func() error {
		defer close(messages)
		return subscribed.Err()
	})
}

// After Handler.Stop, the router cancels the subscription as soon as the last message is acked.
func TestA20_JoinableCommitsAnAckBeforeTheInterrupt(t *testing.T) {
	t.Parallel()

	for range 1000 {
		ctx, cancel := context.WithCancel(t.Context())
		subscriber := middleware.Joinable(committingSubscriber(), time.Hour)
		messages, err := subscriber.Subscribe(broker.WithHandshake(ctx, &broker.Handshake{Interrupt: func() context.Context { return ctx }}), "orders")
		require.NoError(t, err)

		runtime.Gosched() // a blocked sender often resumes only after the cancellation
		testutil.Receive(t, "a delivery", messages, patiently).Ack()
		cancel()
		require.NoError(t, subscriber.Close())
	}
}
