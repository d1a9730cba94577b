package amqp_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// C6, C5: a lost connection counts as an outage, whether or not the broker received the message. The publisher
// reconnects automatically.
func TestC6_ConnectionCut(t *testing.T) {
	url := servicetest.AMQPURL(t)
	for name, test := range map[string]struct {
		stream string // upstream drops the message, downstream its confirmation
		has    int    // copies of the message that reach the broker
	}{"before the broker has it": {"upstream", 0}, "before its confirmation": {"downstream", 1}} {
		t.Run(name, func(t *testing.T) {
			proxy, through := proxytest.NewURL(t, url)
			channel := bare(t, url)
			queue := topic()
			declare(t, channel, queue)
			p := newPublisher(t, rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(through)})
			require.NoError(t, p.Publish(queue, message.NewMessage("first", nil)))

			proxy.Hurt(t, "timeout", test.stream, map[string]any{"timeout": 0}) // drops all data
			result := make(chan error, 1)
			go func() { result <- p.Publish(queue, message.NewMessage("second", nil)) }()

			if test.has > 0 {
				awaitReady(t, channel, queue, 2)
			}

			select {
			case err := <-result:
				require.Fail(t, "it was not confirmed", "%v", err)
			case <-time.After(20 * time.Millisecond): // Publish is still waiting
			}

			proxy.Cut()
			requireUnavailable(t, testutil.Receive(t, "the result of Publish", result, promptly), rabbitmq.ErrConnection)
			requireUnavailable(t, p.Publish(queue, message.NewMessage("third", nil)), rabbitmq.ErrConnection)
			require.Equal(t, 1+test.has, ready(t, channel, queue))

			proxy.Heal()
			proxy.Restore(t)
			testutil.EventuallyNoError(t, "a confirmed message", func() error {
				return p.Publish(queue, message.NewMessage("second", nil))
			}, promptly)
			require.Equal(t, 2+test.has, ready(t, channel, queue), "published again under the same id")
		})
	}
}

// C6: exceeding ConfirmTimeout counts as an outage, not a rejection, because the broker may have received the message.
func TestC6_NoConfirmationInTime(t *testing.T) {
	proxy, through := proxytest.NewURL(t, servicetest.AMQPURL(t))
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(through), ConfirmTimeout: time.Second, AllowUnroutable: true})
	published(t, p, "nowhere")
	proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0})
	requireUnavailable(t, p.Publish("nowhere", message.NewMessage("second", nil)), rabbitmq.ErrUnconfirmed)
	proxy.Cut() // Close must not wait for an answer
}

// C6: a memory alarm blocks publishers, which counts as an outage. Consumers continue, and publishing resumes
// when the alarm clears.
func TestC6_BlockedBrokerIsAnOutage(t *testing.T) {
	server := servicetest.SharedRabbitMQ(t)
	cfg := wmamqp.NewDurableQueueConfig(server.URL)
	channel := bare(t, server.URL)
	queue := topic()
	declare(t, channel, queue)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: 5 * time.Second})
	published(t, p, queue)

	end := alarm(t, server)

	testutil.EventuallyNoError(t, "a blocked connection", func() error {
		// RabbitMQ reports that a connection is blocked only after its next publish.
		err := p.Publish(queue, message.NewMessage("m", nil))
		if err != nil {
			require.ErrorIs(t, err, outboxstore.ErrUnavailable)
		}
		return expectError(err, rabbitmq.ErrBlocked)
	}, promptly)

	require.ErrorIs(t, p.Ping(t.Context()), rabbitmq.ErrBlocked)
	in, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}).Subscribe(t.Context(), queue)
	require.NoError(t, err)
	nextDelivery(t, in).Ack()

	end()
	testutil.EventuallyNoError(t, "the end of the alarm", func() error { return p.Ping(t.Context()) }, promptly)

	published(t, p, queue)
}

// alarm raises the broker's memory alarm until end is called or the test ends.
func alarm(t *testing.T, server *services.Server) (end func()) {
	t.Helper()
	var once sync.Once // OnceFunc would turn a test failure into a panic
	end = func() { once.Do(func() { ctl(t, server, "set_vm_memory_high_watermark", "0.6") }) }
	t.Cleanup(end)
	ctl(t, server, "set_vm_memory_high_watermark", "0")
	return end
}

// addUser creates a broker user for the duration of the test and returns a URL that logs in as that user.
func addUser(t *testing.T, server *services.Server, name string) (url string) {
	t.Helper()
	ctl(t, server, "add_user", name, "word")
	t.Cleanup(func() { ctl(t, server, "delete_user", name) })
	return "amqp://" + name + ":word" + server.URL[strings.LastIndex(server.URL, "@"):]
}

func ctl(t *testing.T, server *services.Server, arguments ...string) {
	t.Helper()
	out, err := server.Ctl(context.WithoutCancel(t.Context()), arguments...) // also runs during cleanup
	require.NoError(t, err, "%s", out)
}
