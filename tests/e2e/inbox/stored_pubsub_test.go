package inbox_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

type suiteTest = func(*testing.T, tests.TestContext, tests.PubSubConstructor)

// B4: what the inbox accepts and delivers passes Watermill's own suite for transports, on a SQLite file.
// Test by test, because the suite skips what does not apply: the consumers of a topic are the
// publisher's to name, and there is no server to restart.
func TestB4_DurableInboxIsAWatermillTransport(t *testing.T) {
	t.Parallel()
	db := fixture.OpenSQLite(t)
	db.SetMaxOpenConns(4) // one writes at a time, and the pool in front of them is fair
	store := inboxstore.New(uow.New(uow.SQLX(db), dialect.SQLite))
	run := func(name string, fn suiteTest, workers int, features tests.Features) {
		features.ForceShort = !fixture.Full()
		t.Run(name, func(t *testing.T) {
			fn(t, tests.TestContext{TestID: tests.NewTestID(), Features: features}, func(t *testing.T) (message.Publisher, message.Subscriber) {
				return storedPubSub(t, store, workers)
			})
		})
	}
	for name, fn := range map[string]suiteTest{
		"PublishSubscribe": tests.TestPublishSubscribe, "ConcurrentSubscribe": tests.TestConcurrentSubscribe,
		"ConcurrentSubscribeMultipleTopics": tests.TestConcurrentSubscribeMultipleTopics, "ResendOnError": tests.TestResendOnError,
		"ContinueAfterSubscribeClose": tests.TestContinueAfterSubscribeClose, "ConcurrentClose": tests.TestConcurrentClose,
		"ContinueAfterErrors": tests.TestContinueAfterErrors, "PublisherClose": tests.TestPublisherClose,
		"Topic": tests.TestTopic, "MessageCtx": tests.TestMessageCtx, "SubscribeCtx": tests.TestSubscribeCtx,
	} {
		run(name, fn, 8, tests.Features{Persistent: true})
	}
	inOrder := tests.Features{Persistent: true, GuaranteedOrder: true, GuaranteedOrderWithSingleSubscriber: true}
	run("PublishSubscribeInOrder", tests.TestPublishSubscribeInOrder, 1, inOrder)
	run("NoAck", tests.TestNoAck, 1, inOrder)
}

func storedPubSub(t *testing.T, store inboxstore.Acceptor, workers int) (message.Publisher, message.Subscriber) {
	publisher, err := inboxstore.NewPublisher(store, inboxstore.PublisherConfig{Own: true})
	require.NoError(t, err)
	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{
		Workers: workers, Poll: 50 * time.Millisecond, MinRetry: time.Millisecond, MaxRetry: 10 * time.Millisecond, CloseTimeout: 100 * time.Millisecond,
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, subscriber.Close()) }) // some tests of the suite leave one open
	return publisher, subscriber
}
