package router_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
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

func TestA28_RetryAroundTheOutputOfALeasedHandlerFailsIt(t *testing.T) {
	const event = "middleware_inside_transaction"

	for name, output := range map[string]func(*bench, context.Context) error{
		"Publish": func(b *bench, ctx context.Context) error {
			return b.outbox.Publisher().Publish("out", message.NewMessageWithContext(ctx, watermill.NewUUID(), nil))
		},
		"OnComplete": func(_ *bench, ctx context.Context) error {
			return middleware.OnComplete(ctx, func(context.Context) error { return nil })
		},
	} {
		// start runs a handler whose first try fails after its output.
		start := func(t *testing.T, accepted ...string) (*bench, *atomic.Int32) {
			b := newBench(t, func(cfg *router.Config) { cfg.Retry.MaxAttempts = 1 })
			tries := new(atomic.Int32)
			handle := func(msg *message.Message) ([]*message.Message, error) {
				err := output(b, msg.Context())
				if tries.Add(1) == 1 {
					return nil, errPlanned
				}
				return nil, err
			}

			subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{Mode: router.Leased, AcceptWarnings: accepted})
			b.AddHandler("h", "in", subscriber, "out", nil, wm.Retry{MaxRetries: 1}.Middleware(handle))
			testutil.Run(t, b)

			b.publish(t, "in", "first")
			return b, tries
		}

		t.Run(name, func(t *testing.T) {
			b, tries := start(t)

			dead := b.awaitOneDead(t, inboxstore.DeadFilter{})
			require.Contains(t, dead.LastError, event)
			require.True(t, dead.Succeeded)

			b.publish(t, "in", "second")
			testutil.Eventually(t, "the second dead letter", func() bool { return len(b.listDead(t)) == 2 })
			require.EqualValues(t, 2, tries.Load(), "the second message does not reach the handler")
		})

		t.Run(name+" that accepts it", func(t *testing.T) {
			b, _ := start(t, event)

			testutil.Eventually(t, "the commit", func() bool { return b.handled(t, "h", "first") })
		})
	}
}

func TestA28_PoisonedRunOfALeasedHandlerIsNoSuccess(t *testing.T) {
	b := newBench(t, func(cfg *router.Config) { cfg.Retry.MaxAttempts = 1 })
	poisonQueue, err := wm.PoisonQueue(b.broker, "poison")
	require.NoError(t, err)

	failAfterOutput := func(msg *message.Message) ([]*message.Message, error) {
		return nil, errors.Join(middleware.OnComplete(msg.Context(), func(context.Context) error { return nil }), errPlanned)
	}
	subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{Mode: router.Leased})
	b.AddHandler("h", "in", subscriber, "out", nil, poisonQueue(wm.Retry{MaxRetries: 1}.Middleware(failAfterOutput)))
	testutil.Run(t, b)

	b.publish(t, "in", "m")

	dead := b.awaitOneDead(t, inboxstore.DeadFilter{})
	require.Contains(t, dead.LastError, "middleware_inside_transaction")
	require.False(t, dead.Succeeded)
}
