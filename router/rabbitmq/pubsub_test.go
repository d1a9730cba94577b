package rabbitmq_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// The other tests that need a broker are in tests/e2e/amqp.
func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

type suiteTest func(t *testing.T, tCtx tests.TestContext, open tests.PubSubConstructor)

// The tests of Watermill's Pub/Sub suite are listed individually, to omit those that it would skip. RabbitMQ does
// not retain consumed messages, and broker restarts are tested separately.
var (
	suite = map[string]suiteTest{
		"PublishSubscribe": tests.TestPublishSubscribe, "ConcurrentSubscribe": tests.TestConcurrentSubscribe,
		"ConcurrentSubscribeMultipleTopics": tests.TestConcurrentSubscribeMultipleTopics, "ResendOnError": tests.TestResendOnError,
		"ContinueAfterSubscribeClose": tests.TestContinueAfterSubscribeClose, "ConcurrentClose": tests.TestConcurrentClose,
		"ContinueAfterErrors": tests.TestContinueAfterErrors, "PublisherClose": tests.TestPublisherClose,
		"Topic": tests.TestTopic, "MessageCtx": tests.TestMessageCtx, "SubscribeCtx": tests.TestSubscribeCtx,
	}
	// These tests depend on ordering, so they need a single message in flight.
	suiteInOrder = map[string]suiteTest{"PublishSubscribeInOrder": tests.TestPublishSubscribeInOrder, "NoAck": tests.TestNoAck}
)

func TestWatermillsSuite(t *testing.T) {
	url := servicetest.AMQPURL(t)
	pubSubConfig := func(group string) wmamqp.Config {
		return wmamqp.NewDurablePubSubConfig(url, wmamqp.GenerateQueueNameTopicNameWithSuffix(group))
	}

	rounds := 1
	full := os.Getenv("WATERMILL_INBOX_FULL") != ""
	if full {
		rounds = 10
	}

	for round := range rounds {
		for name, cfg := range map[string]wmamqp.Config{"fan-out": pubSubConfig("test"), "queue": wmamqp.NewDurableQueueConfig(url)} {
			// Both topologies use the same code, so fan-out runs with hundreds of messages instead of thousands.
			short := name == "fan-out" && !full

			run := func(test string, fn suiteTest, inFlight int, features tests.Features) {
				t.Run(fmt.Sprintf("%s/%s/%d", name, test, round), func(t *testing.T) {
					t.Parallel()
					fn(t, tests.TestContext{TestID: tests.NewTestID(), Features: features}, func(t *testing.T) (message.Publisher, message.Subscriber) {
						return pubSub(t, cfg, inFlight)
					})
				})
			}

			for test, fn := range suite {
				run(test, fn, 0, tests.Features{Persistent: true, ForceShort: short})
			}

			for test, fn := range suiteInOrder {
				run(test, fn, 1, tests.Features{Persistent: true, GuaranteedOrder: true, GuaranteedOrderWithSingleSubscriber: true, ForceShort: short})
			}
		}

		t.Run(fmt.Sprintf("fan-out/ConsumerGroups/%d", round), func(t *testing.T) {
			t.Parallel()
			features := tests.Features{Persistent: true, ConsumerGroups: true}
			tests.TestConsumerGroups(t, tests.TestContext{TestID: tests.NewTestID(), Features: features}, func(t *testing.T, group string) (message.Publisher, message.Subscriber) {
				return pubSub(t, pubSubConfig(group), 0)
			})
		})
	}
}

func pubSub(t *testing.T, cfg wmamqp.Config, inFlight int) (message.Publisher, message.Subscriber) {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, AllowUnroutable: true}, watermill.NopLogger{})
	require.NoError(t, err)
	subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, InFlight: inFlight, CloseTimeout: 100 * time.Millisecond}, watermill.NopLogger{})
	require.NoError(t, err)

	t.Cleanup(func() { // some tests of the suite do not close both
		require.NoError(t, publisher.Close())
		require.NoError(t, subscriber.Close())
	})

	return publisher, subscriber
}
