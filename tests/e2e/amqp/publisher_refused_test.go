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

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C6: a message that no queue takes is refused by itself, whatever is in flight beside it, and the
// error names exchange and routing key.
func TestC6_UnroutableIsARejection(t *testing.T) {
	cfg := queueConfig(t)
	channel, name := bare(t, cfg.Connection.AmqpURI), topic()
	declare(t, channel, name)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	err := p.Publish("nowhere_"+name, message.NewMessage("m", nil))
	requireRejected(t, err, rabbitmq.ErrUnroutable)
	require.ErrorContains(t, err, `exchange "", routing key "nowhere_`+name+`"`)

	var all sync.WaitGroup
	failed := make(chan string, 1000)
	for i := range 200 {
		to, want := name, error(nil)
		if i%3 == 0 {
			to, want = "nowhere_"+name, rabbitmq.ErrUnroutable
		}
		all.Go(func() {
			// The same id on both sides: a return must not be laid at the wrong door.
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

// C6: an exchange that does not exist makes the broker close the channel. Its messages are refused;
// others that were in flight are not counted as refused, and go through when they are published again.
func TestC6_MissingExchangeIsARejection(t *testing.T) {
	cfg := queueConfig(t)
	channel, name := bare(t, cfg.Connection.AmqpURI), topic()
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
			for { // as the forwarder does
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

// C6: the broker calls the default exchange by another name when it refuses what was published to it.
func TestC6_DefaultExchangeThatMayNotBeWrittenTo(t *testing.T) {
	server := servicetest.SharedRabbitMQ(t)
	url := addUser(t, server, "writer")
	ctl(t, server, "set_permissions", "writer", ".*", "^orders", ".*")
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(url)})
	for _, err := range p.PublishEach("q", messages(3)...) {
		requireRejected(t, err, rabbitmq.ErrRefused)
	}
}

// C6: what the broker refuses without saying which message it means is found by publishing them one by one.
func TestC6_UnexplainedRefusalFindsTheGuilty(t *testing.T) {
	cfg := queueConfig(t)
	channel, name := bare(t, cfg.Connection.AmqpURI), topic()
	declare(t, channel, name)
	// The broker refuses a user-id that is not the connection's.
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
	requireRejected(t, receive(t, forged), rabbitmq.ErrRefused)
	for range cap(others) {
		require.NoError(t, receive(t, others))
	}
}

// forging gives one message a user that is not the connection's.
type forging struct{ rabbitmq.Marshaler }

func (f forging) Marshal(msg *message.Message) (amqp.Publishing, error) {
	p, err := f.Marshaler.Marshal(msg)
	if msg.UUID == "forged" {
		p.UserId = "somebody"
	}
	return p, err
}

// C6: a queue that is full and rejects publications says so by a nack. Its messages wait, without being rejected and without
// holding up others.
func TestC6_FullQueueIsNobodysFault(t *testing.T) {
	cfg := queueConfig(t)
	channel, name, other := bare(t, cfg.Connection.AmqpURI), topic(), topic()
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

	work := uow.NewMemory()
	out := outboxstore.NewMemory(work)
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
	require.Eventually(t, func() bool { return ready(t, channel, other) == 5 }, wait, time.Millisecond)
	for range 6 { // one after the other, as there is room
		require.Eventually(t, func() bool {
			_, there, err := channel.Get(name, true)
			require.NoError(t, err)
			return there
		}, wait, time.Millisecond)
	}
	require.Eventually(t, func() bool {
		stats, err := out.Stats(t.Context())
		require.NoError(t, err)
		return stats == outboxstore.Stats{}
	}, wait, time.Millisecond)
	cancel()
	require.NoError(t, receive(t, stopped))
	require.Equal(t, 1, log.Count("error", "event=outbox_topic_busy", name), "%s", log)
}

// C6: the plugin for delayed messages returns what it will deliver later.
func TestC6_DelayingExchangeReturnsWhatItTakes(t *testing.T) {
	cfg := wmamqp.NewDurablePubSubConfig(servicetest.AMQPURL(t), nil)
	name := topic()
	channel := bare(t, cfg.Connection.AmqpURI)
	require.NoError(t, channel.ExchangeDeclare(name, "fanout", true, false, false, false, nil)) // it has no queue
	t.Cleanup(func() { _ = channel.ExchangeDelete(name, false, false) })
	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
	requireRejected(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(name, message.NewMessage("m", nil)), rabbitmq.ErrUnroutable)
	cfg.Exchange.Type = "x-delayed-message"
	require.NoError(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(name, message.NewMessage("m", nil)))
}

// C6: an exchange that cannot be declared, here of a plugin that is missing, is neither an outage nor any message's fault.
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

// C6: a message fits into the frames that the broker and this side have agreed on, or is rejected and costs nobody the
// connection.
func TestC6_HeadersBeyondTheFrame(t *testing.T) {
	cfg := queueConfig(t)
	channel, name := bare(t, cfg.Connection.AmqpURI), topic()
	declare(t, channel, name)
	cfg.Connection.AmqpConfig = &amqp.Config{FrameSize: 8192}
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	long := func(n int) *message.Message {
		msg := message.NewMessage("m", nil)
		msg.Metadata.Set("long", strings.Repeat("x", n))
		return msg
	}
	taken, longest := 0, 0
	for n := 7900; n < 8200; n++ { // whatever else is in the frame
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
	for i := range 8192 { // and one for the id
		many.Metadata.Set(fmt.Sprint(i), "")
	}
	requireRejected(t, p.Publish(name, many), rabbitmq.ErrInvalid)
}

// C6: the driver writes into what it is given, and one configuration may serve many.
func TestC6_SharedConnectionConfiguration(t *testing.T) {
	cfg := queueConfig(t)
	channel, name := bare(t, cfg.Connection.AmqpURI), topic()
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

// C6: what AMQP cannot have is the message's fault whoever has marshaled it, and costs nobody the connection.
func TestC6_InvalidMessageOfAnotherMarshaler(t *testing.T) {
	cfg := queueConfig(t)
	channel, name := bare(t, cfg.Connection.AmqpURI), topic()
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

// C6: a message's own context, and a broker that cannot be reached, are nobody's fault. The password
// is nowhere to be read.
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

// C6: what the marshaler lets through fits into the frame that the broker allows, with every property at its longest.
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
	free := func() int { // what is left for the value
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
