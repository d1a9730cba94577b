package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func requireRejected(t *testing.T, err, is error) {
	t.Helper()
	require.ErrorIs(t, err, outboxstore.ErrRejected)
	require.NotErrorIs(t, err, outboxstore.ErrUnavailable)
	require.ErrorIs(t, err, is)
}

func requireUnavailable(t *testing.T, err, is error) {
	t.Helper()
	require.ErrorIs(t, err, outboxstore.ErrUnavailable)
	require.NotErrorIs(t, err, outboxstore.ErrRejected)
	require.ErrorIs(t, err, is)
}

// C5: when Publish returns nil, the messages are in the queue: intact, persistent and in order.
func TestC5_PublishedMessagesAreInTheQueue(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, MaxInFlight: 7})
	require.NoError(t, p.Publish(name))

	require.NoError(t, p.Publish(name, messages(100)...))
	require.Equal(t, 100, ready(t, channel, name))

	for i := range 100 {
		d, found, err := channel.Get(name, true)
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, fmt.Sprint("m", i), d.MessageId)
		require.Equal(t, amqp.Persistent, d.DeliveryMode)
		require.Equal(t, []byte("{}"), d.Body)
	}
}

// C5: concurrent callers can share a channel, even if they publish identical messages.
func TestC5_ConcurrentCallers(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)

	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, MaxInFlight: 10})
	errs := make(chan error, 50)
	for range cap(errs) {
		go func() { errs <- p.Publish(name, messages(20)...) }()
	}

	for range cap(errs) {
		require.NoError(t, testutil.Receive(t, "the result of Publish", errs, promptly))
	}

	require.Equal(t, 20*cap(errs), ready(t, channel, name))
}

// C5: Publish reports a separate result for each message.
func TestC5_PartialSuccess(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	name := topic()
	declare(t, channel, name)
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})
	batch := messages(5)
	batch[1].Metadata.Set(rabbitmq.MetadataPriority, "high")
	batch[3].Metadata.Set(rabbitmq.MetadataTimestamp, "late")

	var failed rabbitmq.PublishError
	require.ErrorAs(t, p.Publish(name, batch...), &failed)
	require.Len(t, failed, 2)
	requireRejected(t, failed[1], rabbitmq.ErrInvalid)
	requireRejected(t, failed[3], rabbitmq.ErrInvalid)
	require.ErrorContains(t, failed, "2 messages failed, the first at index 1")
	require.Equal(t, 3, ready(t, channel, name))
}

// D5: Close waits for the messages in flight. It can be called repeatedly and concurrently with Publish. After Close
// returns, Publish fails.
func TestD5_PublisherCloses(t *testing.T) {
	p := newTapped(t, rabbitmq.PublisherConfig{Config: queueConfig(t), ConfirmTimeout: wait, MaxInFlight: 1})
	requireRejected(t, p.Publish("nowhere", message.NewMessage("first", nil)), rabbitmq.ErrUnroutable)

	p.reads.Lock()
	resume := sync.OnceFunc(p.reads.Unlock)
	defer resume()

	inFlight := p.underWay(t, t.Context(), "nowhere", "sent", message.NewMessage("waits for a slot", nil))
	var all sync.WaitGroup
	for range 10 {
		all.Go(func() {
			for p.Publish("nowhere", message.NewMessage("m", nil)) != nil {
				if errors.Is(p.Publish("nowhere", message.NewMessage("m", nil)), rabbitmq.ErrClosed) {
					return
				}
			}
		})
	}

	for range 3 {
		all.Go(func() { require.NoError(t, p.Close()) })
	}

	testutil.EventuallyNoError(t, "the start of Close", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		return expectError(p.Publish("nowhere", message.NewMessageWithContext(ctx, "m", nil)), rabbitmq.ErrClosed)
	}, promptly)

	resume()
	result := testutil.Receive(t, "the result of the message in flight", inFlight, promptly)
	requireRejected(t, result, rabbitmq.ErrUnroutable) // the broker's response, not a closed connection

	all.Wait()
	requireUnavailable(t, p.Publish("nowhere", message.NewMessage("m", nil)), rabbitmq.ErrClosed)
	require.Equal(t, "rabbitmq.Publisher", p.String())
}

// D4: validation names all invalid fields in one error, without connecting.
func TestD4_ConfigurationFaults(t *testing.T) {
	_, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{
		Publish:        wmamqp.PublishConfig{Transactional: true, Immediate: true},
		ConfirmTimeout: -1, MaxInFlight: 65536,
	}, nil)

	for _, fault := range []string{"Connection.AmqpURI", "Exchange.GenerateName", "Publish.GenerateRoutingKey", "Publish.Transactional", "Publish.Immediate",
		"ConfirmTimeout must be at least 1ms, got -1ns", "MaxInFlight must be between 1 and 65535, got 65536"} {
		require.ErrorContains(t, err, fault)
	}

	_, err = rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{
		InFlight: -1, CloseTimeout: -time.Second, Connection: wmamqp.ConnectionConfig{
			Reconnect: &wmamqp.ReconnectConfig{}, AmqpConfig: &amqp.Config{Recovery: &amqp.Recovery{}},
		},
	}, watermill.NopLogger{})

	for _, fault := range []string{"Connection.AmqpURI", "Exchange.GenerateName", "Queue.GenerateName", "InFlight must be between 1 and 65535, got -1", "CloseTimeout must not be negative, got -1s", "Connection.Reconnect", "Connection.AmqpConfig.Recovery"} {
		require.ErrorContains(t, err, fault)
	}
}
