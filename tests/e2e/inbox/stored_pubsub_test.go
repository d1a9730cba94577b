//go:build extended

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

// B4: the durable inbox passes Watermill's Pub/Sub test suite on SQLite. The tests are listed individually to avoid
// skipped ones: the publisher chooses a topic's consumers, and there is no server to restart.
func TestB4_DurableInboxIsAWatermillTransport(t *testing.T) {
	t.Parallel()

	db := fixture.OpenSQLite(t)
	db.SetMaxOpenConns(4) // SQLite has one writer at a time, and waiting in the pool is fair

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
	t.Cleanup(func() { require.NoError(t, subscriber.Close()) }) // some tests in the suite do not close the subscriber
	return publisher, subscriber
}
