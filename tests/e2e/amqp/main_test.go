// Package amqp_test tests the publisher and subscriber of package rabbitmq on a broker. It is outside the
// library's module because it needs toxiproxy.
package amqp_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const wait = 30 * time.Second

// promptly limits a wait, because the default timeouts of a dial, a confirmation or a shutdown could cause the event
// anyway within a minute.
var promptly = testutil.Within(wait)

// queueConfig returns a watermill-amqp configuration that names each queue after its topic.
func queueConfig(t testing.TB) wmamqp.Config {
	return wmamqp.NewDurableQueueConfig(servicetest.AMQPURL(t))
}

func newPublisher(t testing.TB, cfg rabbitmq.PublisherConfig) *rabbitmq.Publisher {
	p, err := rabbitmq.NewPublisher(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return p
}

func newSubscriber(t testing.TB, cfg rabbitmq.SubscriberConfig) *rabbitmq.Subscriber {
	s, err := rabbitmq.NewSubscriber(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// topic returns a unique topic name.
func topic() string { return "test_" + strings.ToLower(watermill.NewULID()) }

// bare opens a channel directly with the AMQP driver.
func bare(t testing.TB, url string) *amqp.Channel {
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	require.NoError(t, err)
	return channel
}

// declare creates a queue and deletes it when the test ends.
func declare(t testing.TB, channel *amqp.Channel, name string) {
	_, err := channel.QueueDeclare(name, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })
}

func ready(t testing.TB, channel *amqp.Channel, name string) int {
	q, err := channel.QueueDeclarePassive(name, true, false, false, false, nil)
	require.NoError(t, err)
	return q.Messages
}

// awaitReady waits until a queue has exactly n messages that are ready for delivery.
func awaitReady(t testing.TB, channel *amqp.Channel, name string, n int) {
	t.Helper()
	testutil.EventuallyEqual(t, "the ready messages of "+name, n, func() int { return ready(t, channel, name) }, promptly)
}

// nextDelivery returns the next message of a subscription.
func nextDelivery(t testing.TB, in <-chan *message.Message) *message.Message {
	t.Helper()
	return testutil.Receive(t, "a delivery", in, promptly)
}

// expectError is for a wait until a call fails with want. It returns nil if err is that error, and describes err
// otherwise.
func expectError(err, want error) error {
	if errors.Is(err, want) {
		return nil
	}
	if err == nil {
		return errors.New("the call succeeded")
	}
	return fmt.Errorf("the call failed with another error: %w", err)
}

// published retries Publish until the broker confirms a message, because a busy broker can exceed a
// short ConfirmTimeout.
func published(t testing.TB, p *rabbitmq.Publisher, to string) {
	t.Helper()
	testutil.EventuallyNoError(t, "a confirmed message", func() error {
		return p.Publish(to, message.NewMessage("m", nil))
	}, promptly)
}

func messages(n int) (all []*message.Message) {
	for i := range n {
		all = append(all, message.NewMessage(fmt.Sprint("m", i), []byte("{}")))
	}
	return all
}
