package router_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// noKeys is a repository for Deduplicator. The default one starts a goroutine that cannot be stopped.
type noKeys struct{}

func (noKeys) IsDuplicate(context.Context, string) (bool, error) { return false, nil }

func TestA28_DeduplicatorIsRejectedOnAHandlerWithAnInbox(t *testing.T) {
	const event = "deduplicator_drops_retries"
	deduplicate := (&wm.Deduplicator{Repository: noKeys{}}).Middleware

	for name, setup := range map[string]func(*bench){
		"router": func(b *bench) {
			b.AddMiddleware(deduplicate)
			b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)
		},
		"handler": func(b *bench) {
			b.AddConsumerHandler("h", "in", b.subscriber(), doNothing).AddMiddleware(deduplicate)
		},
		"embedded": func(b *bench) {
			b.Router.Router.AddConsumerHandler("h", "in", b.subscriber(), doNothing).AddMiddleware(deduplicate)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			setup(b)

			err := b.failedStartup(t)

			require.ErrorContains(t, err, event)
			require.ErrorContains(t, err, "IdempotencyKey")
		})
	}

	t.Run("only a late handler has both", func(t *testing.T) {
		b := newBench(t)
		withoutInbox := router.Configure(b.subscriber(), router.SubscriberConfig{EnableInbox: router.Off})
		b.AddConsumerHandler("filter", "a", withoutInbox, doNothing).AddMiddleware(deduplicate)
		b.AddConsumerHandler("h", "b", b.subscriber(), doNothing)
		testutil.Run(t, b)

		b.AddConsumerHandler("late", "c", b.subscriber(), doNothing).AddMiddleware(deduplicate)

		require.ErrorContains(t, b.RunHandlers(t.Context()), event)
	})
}

func TestA28_RetryInsideTheTransactionFailsTheHandler(t *testing.T) {
	const event = "middleware_inside_transaction"

	// retrying returns a handler that uses its transaction inside Retry, and reports its commit.
	retrying := func(committed chan<- struct{}) message.HandlerFunc {
		return wm.Retry{MaxRetries: 1}.Middleware(func(msg *message.Message) ([]*message.Message, error) {
			return nil, uow.AfterCommit(msg.Context(), func() { committed <- struct{}{} })
		})
	}

	for name, add := range map[string]func(*bench, message.Subscriber, message.HandlerFunc){
		"handler": func(b *bench, subscriber message.Subscriber, handle message.HandlerFunc) {
			b.AddHandler("h", "in", subscriber, "out", nil, handle)
		},
		"embedded": func(b *bench, subscriber message.Subscriber, handle message.HandlerFunc) {
			b.Router.Router.AddHandler("h", "in", subscriber, "out", b.cfg.Publisher, handle)
		},
		"batch": func(b *bench, subscriber message.Subscriber, handle message.HandlerFunc) {
			first := func(_ context.Context, batch []*message.Message) ([]*message.Message, error) { return handle(batch[0]) }
			b.AddBatchHandler("h", "in", subscriber, router.BatchConfig{}, first)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(cfg *router.Config) { cfg.Retry.MaxAttempts = 1 })
			committed := make(chan struct{}, 1)
			add(b, b.subscriber(), retrying(committed))
			testutil.Run(t, b)

			b.publish(t, "in", "m")

			require.Contains(t, b.awaitOneDead(t, inboxstore.DeadFilter{}).LastError, event)
			require.Empty(t, committed)
		})

		t.Run(name+" that accepts it", func(t *testing.T) {
			b := newBench(t)
			committed := make(chan struct{}, 1)
			add(b, router.Configure(b.subscriber(), router.SubscriberConfig{AcceptWarnings: []string{event}}), retrying(committed))
			testutil.Run(t, b)

			b.publish(t, "in", "m")

			testutil.Receive(t, "the commit", committed)
		})
	}
}
