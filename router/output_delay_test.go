package router_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// delayHours runs the router as outgoing does, and returns the delay of each outgoing message in hours.
func (b *bench) delayHours(t *testing.T, messages ...*message.Message) map[string]int {
	began := time.Now()
	hours := map[string]int{}
	for id, e := range b.outgoing(t, messages...) {
		hours[id] = int(e.DueAt.Sub(began).Round(time.Hour).Hours())
	}
	return hours
}

func delayedMessage(ctx context.Context, id string, after time.Duration) *message.Message {
	return message.NewMessageWithContext(delay.WithContext(ctx, delay.For(after)), id, nil)
}

// delayedOutput publishes and returns messages with and without delays.
func (b *bench) delayedOutput(ctx context.Context) ([]*message.Message, error) {
	inMetadata := message.NewMessage("metadata", nil)
	delay.Message(inMetadata, delay.For(3*time.Hour))

	returned := message.Messages{
		delayedMessage(ctx, "context", 2*time.Hour),
		message.NewMessage("plain", nil),
		inMetadata,
	}
	return returned, b.outbox.Publisher().Publish("out", delayedMessage(ctx, "published", time.Hour))
}

// delayIncoming sets a delay that only messages with the incoming message's context inherit.
func delayIncoming(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		msg.SetContext(delay.WithContext(msg.Context(), delay.For(9*time.Hour)))
		return next(msg)
	}
}

// inEachMode runs test on a fake clock, with a transactional, a shared and a leased handler.
func inEachMode(t *testing.T, test func(*testing.T, router.SubscriberConfig)) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"transactional": {},
		"shared":        {Batch: 10},
		"leased":        {Mode: router.Leased},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, cfg) }) })
	}
}

func TestC5_DelaysOfOutgoingMessages(t *testing.T) {
	want := map[string]int{"published": 1, "context": 2, "metadata": 3, "plain": 0}
	inEachMode(t, func(t *testing.T, cfg router.SubscriberConfig) {
		b := newBench(t, withOuterMiddlewares)
		b.AddMiddleware(delayIncoming)
		subscriber := router.Configure(b.subscriber(), cfg)
		b.AddHandler("h", "in", subscriber, "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			return b.delayedOutput(msg.Context())
		})

		require.Equal(t, want, b.delayHours(t, message.NewMessage("1", nil)))
	})

	t.Run("batch handler", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, withOuterMiddlewares)
			queue := make(fake.Subscriber, 2)
			queue <- message.NewMessage("1", nil)
			queue <- message.NewMessage("2", nil)

			b.AddMiddleware(delayIncoming)
			cfg := router.BatchConfig{MaxMessages: 2, Wait: time.Second, PublishTopic: "out"}
			b.AddBatchHandler("h", "in", queue, cfg,
				func(ctx context.Context, _ []*message.Message) ([]*message.Message, error) {
					return b.delayedOutput(ctx)
				})

			require.Equal(t, want, b.delayHours(t))
		})
	})
}

func TestC5_DefaultDelayOfTheHandlersPublisher(t *testing.T) {
	for _, how := range []string{"router", "embedded"} {
		t.Run(how, func(t *testing.T) {
			inEachMode(t, func(t *testing.T, cfg router.SubscriberConfig) {
				b := newBench(t)
				var calls atomic.Int32
				publisher, err := delay.NewPublisher(b.broker, delay.PublisherConfig{
					DefaultDelayGenerator: func(p delay.DefaultDelayGeneratorParams) (delay.Delay, error) {
						if calls.Add(1) == 1 || p.Topic != "out" { // the failed delivery is retried
							return delay.Delay{}, errPlanned
						}
						return delay.For(5 * time.Hour), nil
					},
				})
				require.NoError(t, err)

				add := b.AddHandler
				if how == "embedded" {
					add = b.Router.Router.AddHandler
				}

				subscriber := router.Configure(b.subscriber(), cfg)
				add("h", "in", subscriber, "out", publisher, func(msg *message.Message) ([]*message.Message, error) {
					return b.delayedOutput(msg.Context())
				})

				// A leased handler has returned nil when the generator fails, so its message is not retried.
				messages := message.Messages{message.NewMessage("1", nil)}
				deadCount := 0
				if cfg.Mode == router.Leased {
					messages = append(messages, message.NewMessage("2", nil))
					deadCount = 1
				}

				hours := b.delayHours(t, messages...)

				require.Equal(t, map[string]int{"published": 1, "context": 2, "metadata": 3, "plain": 5}, hours)
				require.Len(t, b.listDead(t), deadCount)
				require.NotContains(t, b.log.String(), "handler_publisher_unused")
			})
		})
	}
}

// A message from the durable inbox carries the due time of its row.
func TestC5_StoredMessageIsDelayedAgain(t *testing.T) {
	inEachMode(t, func(t *testing.T, cfg router.SubscriberConfig) {
		b := newBench(t)
		stored, err := inboxstore.NewPublisher(b.inbox, inboxstore.PublisherConfig{Own: true})
		require.NoError(t, err)
		require.NoError(t, stored.Publish("h",
			delayedMessage(t.Context(), "earlier", 10*time.Second),
			message.NewMessage("metadata", nil),
			message.NewMessage("context", nil),
			delayedMessage(t.Context(), "not due", time.Hour),
		))

		subscriber := router.Configure(b.subscriber(), cfg)
		b.AddHandler("h", "in", subscriber, "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			switch msg.UUID {
			case "metadata":
				outboxstore.SetOrderingKey(msg, "key")
				delay.Message(msg, delay.For(time.Hour))
			case "context":
				msg.SetContext(delay.WithContext(msg.Context(), delay.For(2*time.Hour)))
			}
			return message.Messages{msg}, nil
		})

		require.Equal(t, map[string]int{"earlier": 0, "metadata": 1, "context": 2}, b.delayHours(t))
	})
}

func TestC5_DelayOnError(t *testing.T) {
	errPoison := errors.New("poison")
	onError := wm.DelayOnError{InitialInterval: time.Hour, MaxInterval: time.Hour, Multiplier: 2}
	inEachMode(t, func(t *testing.T, cfg router.SubscriberConfig) {
		b := newBench(t, func(c *router.Config) { c.Retry.Tries = 2 })
		outbox := b.outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
		poison, err := wm.PoisonQueueWithFilter(outbox, "poison", func(err error) bool {
			return errors.Is(err, errPoison)
		})
		require.NoError(t, err)
		b.AddMiddleware(poison, onError.Middleware)

		failed := false
		subscriber := router.Configure(b.subscriber(), cfg)
		b.AddHandler("h", "in", subscriber, "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "poisoned" {
				return nil, errPoison
			}
			if !failed {
				failed = true
				return nil, errPlanned
			}
			return message.Messages{msg}, nil
		})

		hours := b.delayHours(t, message.NewMessage("poisoned", nil), message.NewMessage("retried", nil))

		require.Equal(t, map[string]int{"poisoned": 1, "retried": 0}, hours)
	})
}
