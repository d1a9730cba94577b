package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// C6: an unroutable message is rejected without affecting other messages in flight. The error names
// the exchange and the routing key.
func TestC6_UnroutableIsARejection(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})

	err := p.Publish("nowhere_"+name, message.NewMessage("m", nil))
	requireRejected(t, err, rabbitmq.ErrUnroutable)
	require.ErrorContains(t, err, `exchange "", routing key "nowhere_`+name+`"`)

	var all sync.WaitGroup
	failed := make(chan string, 1000)
	for i := range 200 {
		to := name
		want := error(nil)
		if i%3 == 0 {
			to = "nowhere_" + name
			want = rabbitmq.ErrUnroutable
		}

		all.Go(func() {
			// Routable and unroutable messages share IDs, so a return cannot be matched by ID alone.
			if err := p.Publish(to, message.NewMessage(fmt.Sprint("m", i/6), nil)); !errors.Is(err, want) {
				failed <- fmt.Sprint(to, err)
			}
		})
	}

	all.Wait()
	close(failed)

	for f := range failed {
		require.Fail(t, f)
	}

	require.Equal(t, 133, ready(t, channel, name))

	lax := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, AllowUnroutable: true})
	require.NoError(t, lax.Publish("nowhere_"+name, message.NewMessage("m", nil)))
}

// C6: publishing to a missing exchange makes the broker close the channel. Only the messages for that exchange are
// rejected. Other messages in flight succeed when retried.
func TestC6_MissingExchangeIsARejection(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}

	cfg.Exchange.GenerateName = func(topic string) string {
		if strings.HasPrefix(topic, "test_") {
			return ""
		}
		return topic
	}

	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	err := p.Publish("missing", message.NewMessage("m", nil))
	requireRejected(t, err, rabbitmq.ErrRefused)
	require.ErrorContains(t, err, `exchange "missing"`)

	rejected := 0
	var all sync.WaitGroup
	var mu sync.Mutex
	for i := range 100 {
		all.Go(func() {
			if i%10 == 0 {
				err := p.Publish("missing", message.NewMessage(fmt.Sprint("bad", i), nil))
				mu.Lock()
				defer mu.Unlock()
				if errors.Is(err, outboxstore.ErrRejected) {
					rejected++
				}

				return
			}

			for { // retry, as the forwarder does
				err := p.Publish(name, message.NewMessage(fmt.Sprint("good", i), nil))
				if err == nil {
					return
				}

				if !errors.Is(err, outboxstore.ErrUnavailable) {
					mu.Lock()
					defer mu.Unlock()
					require.NoError(t, err)
				}
			}
		})
	}

	all.Wait()
	require.GreaterOrEqual(t, ready(t, channel, name), 90, "one of the other messages is missing")
	require.Positive(t, rejected)
}

// C6: a permission error for the default exchange is recognized, although the broker reports that
// exchange under a different name.
func TestC6_DefaultExchangeThatMayNotBeWrittenTo(t *testing.T) {
	server := servicetest.SharedRabbitMQ(t)
	url := addUser(t, server, "writer")
	ctl(t, server, "set_permissions", "writer", ".*", "^orders", ".*")
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(url)})
	for _, err := range p.PublishEach("q", messages(3)...) {
		requireRejected(t, err, rabbitmq.ErrRefused)
	}
}

// C6: if the broker's error does not identify the bad message, the publisher finds it by publishing
// messages one at a time.
func TestC6_UnexplainedRefusalFindsTheGuilty(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)

	// The broker rejects a user-id that differs from the connection's user.
	cfg.Marshaler = forging{rabbitmq.Marshaler{}}
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})

	var all sync.WaitGroup
	forged := make(chan error, 1)
	others := make(chan error, 30)
	for i := range cap(others) + 1 {
		id := fmt.Sprint("good", i)
		if i == 7 {
			id = "forged"
		}

		all.Go(func() {
			for {
				err := p.Publish(name, message.NewMessage(id, nil))
				switch {
				case errors.Is(err, outboxstore.ErrUnavailable):
					continue
				case id == "forged":
					forged <- err
				default:
					others <- err
				}

				return
			}
		})
	}

	all.Wait()
	requireRejected(t, testutil.Receive(t, "the result of the forged message", forged, promptly), rabbitmq.ErrRefused)

	for range cap(others) {
		require.NoError(t, testutil.Receive(t, "the result of another message", others, promptly))
	}
}

// forging gives one message a user-id that differs from the connection's user.
type forging struct{ rabbitmq.Marshaler }

func (f forging) Marshal(msg *message.Message) (amqp.Publishing, error) {
	p, err := f.Marshaler.Marshal(msg)
	if msg.UUID == "forged" {
		p.UserId = "somebody"
	}
	return p, err
}

// C6: a full queue with reject-publish nacks new messages. They wait in the outbox without counting as rejected or
// blocking other topics.
func TestC6_FullQueueIsNobodysFault(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	other := topic()
	_, err := channel.QueueDeclare(name, true, false, false, false, amqp.Table{"x-max-length": int64(1), "x-overflow": "reject-publish"})
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })

	declare(t, channel, other)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	require.NoError(t, p.Publish(name, message.NewMessage("0", nil)))
	err = p.Publish(name, message.NewMessage("1", nil))
	require.ErrorIs(t, err, rabbitmq.ErrNacked)
	require.ErrorIs(t, err, outboxstore.ErrBusy)
	require.NotErrorIs(t, err, outboxstore.ErrRejected)

	work := testdb.New(t).Work
	out := outboxstore.New(work)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		for i := range 5 {
			msg := message.NewMessageWithContext(ctx, fmt.Sprint("full", i), nil)
			if err := errors.Join(out.Publisher().Publish(name, msg), out.Publisher().Publish(other, message.NewMessageWithContext(ctx, fmt.Sprint("other", i), nil))); err != nil {
				return err
			}
		}
		return nil
	}))

	log := testlog.New()
	f, err := outboxstore.NewForwarder(out, p, outboxstore.ForwarderConfig{MaxRejections: 1, MinRetry: time.Millisecond, MaxRetry: 5 * time.Millisecond, Poll: time.Millisecond, Logger: log})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	stopped := make(chan error, 1)
	go func() { stopped <- f.Run(ctx) }()
	awaitReady(t, channel, other, 5)

	for range 6 { // each Get makes room for the next message
		testutil.Eventually(t, "the next message in the full queue", func() bool {
			_, there, err := channel.Get(name, true)
			require.NoError(t, err)
			return there
		}, promptly)
	}

	testutil.EventuallyEqual(t, "an empty outbox", outboxstore.Stats{}, func() outboxstore.Stats {
		stats, err := out.Stats(t.Context())
		require.NoError(t, err)
		return stats
	}, promptly)

	cancel()
	require.NoError(t, testutil.Receive(t, "the forwarder's end", stopped, promptly))

	logged := log.Count("error", "event=outbox_topic_busy", name)
	summaries := log.Count("error", "event=outbox_topic_busy", name, "count=")
	require.Positive(t, logged, "%s", log)
	require.LessOrEqual(t, logged-summaries, 10, "%s", log)
}

// C6: the delayed-message plugin returns messages that it will deliver later, so those returns are not errors.
func TestC6_DelayingExchangeReturnsWhatItTakes(t *testing.T) {
	cfg := wmamqp.NewDurablePubSubConfig(servicetest.AMQPURL(t), nil)
	name := topic()
	channel := bare(t, cfg.Connection.AmqpURI)
	require.NoError(t, channel.ExchangeDeclare(name, "fanout", true, false, false, false, nil)) // no queue is bound
	t.Cleanup(func() { _ = channel.ExchangeDelete(name, false, false) })

	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
	requireRejected(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(name, message.NewMessage("m", nil)), rabbitmq.ErrUnroutable)

	cfg.Exchange.Type = "x-delayed-message"
	require.NoError(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(name, message.NewMessage("m", nil)))
}

// C6: failing to declare an exchange, here because of a missing plugin, is neither an outage nor a rejection.
func TestC6_ExchangeOfAnUnknownType(t *testing.T) {
	cfg := wmamqp.NewDurablePubSubConfig(servicetest.AMQPURL(t), nil)
	cfg.Exchange.Type = "x-nowhere"
	log := testlog.New()
	p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })

	to := topic()
	for range 5 {
		err := p.Publish(to, message.NewMessage("m", nil))
		require.ErrorIs(t, err, outboxstore.ErrBusy)
		require.NotErrorIs(t, err, outboxstore.ErrRejected)
		require.ErrorIs(t, err, rabbitmq.ErrRefused)
		require.ErrorContains(t, err, "x-nowhere")
	}

	// RabbitMQ 3 closes the connection after the declaration. RabbitMQ 4.2 closes only the channel.
	require.Contains(t, []int{1, 2}, log.Count("info", "Connected"), "the publisher reconnects at most once")
}

// C6: a message whose headers exceed the negotiated frame size is rejected, and the connection stays open.
func TestC6_HeadersBeyondTheFrame(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	cfg.Connection.AmqpConfig = &amqp.Config{FrameSize: 8192}
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})

	long := func(n int) *message.Message {
		msg := message.NewMessage("m", nil)
		msg.Metadata.Set("long", strings.Repeat("x", n))
		return msg
	}

	taken := 0
	longest := 0
	for n := 7900; n < 8200; n++ { // a range, because the frame's overhead is not known exactly
		err := p.Publish(name, long(n))
		if err == nil {
			taken++
			longest = n
			continue
		}

		requireRejected(t, err, rabbitmq.ErrInvalid)
		require.ErrorContains(t, err, "limit is 8192")
	}

	require.Positive(t, taken)
	require.Less(t, longest, 8192)

	batch := []*message.Message{long(1), long(20 << 10), long(1)}
	errs := p.PublishEach(name, batch...)
	require.NoError(t, errs[0])
	requireRejected(t, errs[1], rabbitmq.ErrInvalid)

	require.NoError(t, errs[2])
	require.Equal(t, taken+2, ready(t, channel, name))

	many := message.NewMessage("m", nil)
	for i := range 8192 { // the ID adds one more header
		many.Metadata.Set(fmt.Sprint(i), "")
	}

	requireRejected(t, p.Publish(name, many), rabbitmq.ErrInvalid)
}

// C6: publishers can share a configuration, although the driver modifies the one that it receives.
func TestC6_SharedConnectionConfiguration(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	cfg.Connection.AmqpConfig = &amqp.Config{Properties: amqp.Table{"connection_name": "billing"}}

	var all sync.WaitGroup
	for range 12 {
		all.Go(func() {
			for range 5 {
				p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)
				if assert.NoError(t, err) {
					assert.NoError(t, p.Publish(name, message.NewMessage("m", nil)))
					assert.NoError(t, p.Close())
				}
			}
		})
	}

	all.Wait()
	require.Equal(t, amqp.Table{"connection_name": "billing"}, cfg.Connection.AmqpConfig.Properties)
}

// C6: a message that exceeds AMQP's limits is rejected with any marshaler, and the connection stays open.
func TestC6_InvalidMessageOfAnotherMarshaler(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)

	cfg.Marshaler = wmamqp.DefaultMarshaler{PostprocessPublishing: func(p amqp.Publishing) amqp.Publishing {
		p.CorrelationId, _ = p.Headers["order"].(string)
		return p
	}}

	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	for key, value := range map[string]string{strings.Repeat("x", 256): "", "order": strings.Repeat("x", 256), "large": strings.Repeat("x", 130<<10)} {
		msg := message.NewMessage("m", nil)
		msg.Metadata.Set(key, value)
		requireRejected(t, p.Publish(name, msg), rabbitmq.ErrInvalid)
	}

	require.NoError(t, p.Publish(name, message.NewMessage("good", nil)))
}

// C6: an unreachable broker and a canceled message context both count as outages. The error does not
// reveal the password.
func TestC6_NoBrokerIsAnOutage(t *testing.T) {
	cfg := wmamqp.NewDurableQueueConfig("amqp://user:secret@127.0.0.1:1/")
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	err := p.Publish("t", message.NewMessage("m", nil))
	requireUnavailable(t, err, rabbitmq.ErrConnection)
	require.ErrorContains(t, err, "amqp://user:xxxxx@127.0.0.1:1/")
	require.NotContains(t, err.Error(), "secret")

	p = newPublisher(t, rabbitmq.PublisherConfig{Config: queueConfig(t)})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err = p.Publish("t", message.NewMessageWithContext(ctx, "m", nil))
	require.ErrorIs(t, err, outboxstore.ErrUnavailable)
	require.ErrorIs(t, err, context.Canceled)
}

// C6: the largest metadata that the marshaler accepts fits in the broker's frame, even with every
// property at its maximum length.
func TestC6_LargestMetadataIsTaken(t *testing.T) {
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: queueConfig(t), AllowUnroutable: true})
	msg := message.NewMessage(strings.Repeat("i", 255), nil)
	for _, property := range []string{
		rabbitmq.MetadataMessageID, rabbitmq.MetadataCorrelationID, rabbitmq.MetadataContentType, rabbitmq.MetadataContentEncoding,
		rabbitmq.MetadataType, rabbitmq.MetadataAppID, rabbitmq.MetadataReplyTo,
	} {
		msg.Metadata.Set(property, strings.Repeat("p", 255))
	}

	msg.Metadata.Set("large", "")

	free := func() int { // bytes available for the value
		n := 0
		for ; ; n += 256 {
			msg.Metadata.Set("large", strings.Repeat("x", n+256))
			if _, err := (rabbitmq.Marshaler{}).Marshal(msg); err != nil {
				return n
			}
		}
	}()

	require.Greater(t, free, 100<<10)
	msg.Metadata.Set("large", strings.Repeat("x", free))
	require.NoError(t, p.Publish("nowhere", msg))
}
