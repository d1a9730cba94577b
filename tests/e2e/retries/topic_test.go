//go:build extended

package retries_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func (a *app) commitWithTopic(m *message.Message) error {
	return a.commit(m, m.UUID+" on "+message.SubscribeTopicFromCtx(m.Context()))
}

func TestB12_RetryAndReplayWaitForAHandlerOfTheirTopic(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.handler = a.commitWithTopic
		b := a.startPlain("orders", "orders", a.chain()...)
		a.fail(b, msg("retried"))
		a.kill(b, msg("replayed"))
		a.stop()

		a.retry()
		require.Equal(t, 1, a.replay())

		a.postpone("refunds", msg("newest"), time.Microsecond) // a claim that finds it has passed the older messages
		a.startHandler("billing", "refunds")
		a.await("the newest retry", func() bool { return slices.Contains(a.effects.all(), "newest on refunds") })
		a.startPlain("orders", "orders", a.chain()...)
		require.ElementsMatch(t, []string{"newest on refunds", "retried on orders", "replayed on orders"}, a.finish())
	})
}

func TestB12_ChainRetriesOnlyItsOwnTopic(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.handler = a.commitWithTopic
		a.fail(a.startPlain("orders", "refunds", a.chain()...), msg("a"))
		a.retry()
		require.Empty(t, a.effects.all())
		require.True(t, a.log.Has("error", "WARNING", "no inbox subscriber of this process has its topic", "topic=orders"))
		a.startPlain("refunds", "orders", a.chain()...)
		require.Equal(t, []string{"a on orders"}, a.finish())
	})
}

func TestB12_HandlerThatChangesTopicLeavesItsRetries(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		r := a.newRouter()
		b := newBroker(t)
		r.AddConsumerHandler("idle", "idle", newBroker(t), a.handler)
		handler := r.AddConsumerHandler("billing", "orders", b, a.handler)
		a.run(r)
		a.fail(b, msg("a"))
		handler.Stop()
		<-handler.Stopped()
		r.AddConsumerHandler("billing", "orders_v2", newBroker(t), a.handler)
		require.NoError(t, r.RunHandlers(t.Context()))

		a.retry()
		require.Empty(t, a.effects.all())
		require.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored())
	})
}

func prefixTopics(s message.Subscriber) (message.Subscriber, error) {
	return fake.Wrap(s, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		return s.Subscribe(ctx, "prod."+topic)
	}), nil
}

func TestB12_DecoratorThatRenamesTheTopicKeepsRetries(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.decorators = append(a.decorators, prefixTopics)
		r := a.newRouter()
		b := newBroker(t)
		r.Router.AddConsumerHandler("billing", "orders", router.Configure(b, a.sub), a.handler) // as cqrs processors do
		a.run(r)
		a.fail(b, msg("a"))
		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	})
}
