package router_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// outgoing runs the router until it has handled the messages, and returns the outbox's envelopes by
// message ID. It must be called in a synctest bubble.
func (b *bench) outgoing(t *testing.T, messages ...*message.Message) map[string]outboxstore.Envelope {
	stop := testutil.Run(t, b)
	require.NoError(t, b.broker.Publish("in", messages...))
	time.Sleep(time.Minute)
	stop()

	rows, err := b.outbox.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)

	envelopes := map[string]outboxstore.Envelope{}
	for _, row := range rows {
		row, err = b.outbox.Read(t.Context(), row.Seq)
		require.NoError(t, err)
		envelopes[row.Envelope.Message.UUID] = row.Envelope
	}

	return envelopes
}

// correlated returns a message with a correlation ID.
func correlated(id, correlationID string) *message.Message {
	msg := message.NewMessage(id, nil)
	wm.SetCorrelationID(correlationID, msg)
	return msg
}

// correlationIDs returns the correlation ID of each envelope, by message ID.
func correlationIDs(envelopes map[string]outboxstore.Envelope) map[string]string {
	ids := map[string]string{}
	for id, e := range envelopes {
		ids[id] = wm.MessageCorrelationID(e.Message)
	}
	return ids
}

func TestC12_CorrelationIDReachesOutgoingMessages(t *testing.T) {
	inEachMode(t, func(t *testing.T, cfg router.SubscriberConfig) {
		b := newBench(t, withOuterMiddlewares)
		b.AddMiddleware(wm.CorrelationID, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				wm.SetCorrelationID("generated", msg) // keeps an existing ID
				return next(msg)
			}
		})

		failed := false
		subscriber := router.Configure(b.subscriber(), cfg)
		b.AddHandler("h", "in", subscriber, "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "retried" && !failed {
				failed = true
				return nil, errPlanned
			}

			published := message.NewMessageWithContext(msg.Context(), msg.UUID+" published", nil)
			returned := message.Messages{
				message.NewMessage(msg.UUID+" returned", nil),
				correlated(msg.UUID+" own", "own"),
			}
			return returned, b.outbox.Publisher().Publish("out", published)
		})

		sent := map[string]string{
			"a":       "A",
			"b":       "B",
			"retried": "R",
			"none":    "",
			"binary":  "\x00",
			"long":    strings.Repeat("x", outboxstore.MaxMetadata),
		}
		inherited := map[string]string{"a": "A", "b": "B", "retried": "R", "none": "generated"}

		var messages []*message.Message
		want := map[string]string{}
		for id, correlationID := range sent {
			messages = append(messages, correlated(id, correlationID))
			want[id+" published"] = inherited[id]
			want[id+" returned"] = inherited[id]
			want[id+" own"] = "own"
		}

		require.Equal(t, want, correlationIDs(b.outgoing(t, messages...)))
	})
}

func TestC12_HandlerSetsTheCorrelationID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		out := message.NewMessage("out", nil)
		b.AddHandler("h", "in", b.subscriber(), "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			wm.SetCorrelationID("late", msg)
			return message.Messages{out}, nil
		})

		envelopes := b.outgoing(t, message.NewMessage("1", nil))

		require.Equal(t, map[string]string{"out": "late"}, correlationIDs(envelopes))
		require.Empty(t, out.Metadata, "the application's message is not modified")
	})
}

func TestC12_BatchDoesNotMixCorrelationIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		cfg := router.BatchConfig{MaxMessages: 2, Wait: time.Second, PublishTopic: "out"}
		queue := make(fake.Subscriber, 2) // delivers concurrently
		queue <- correlated("a", "A")
		queue <- correlated("b", "B")

		b.AddBatchHandler("h", "in", queue, cfg,
			func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
				out := message.Messages{message.NewMessageWithContext(ctx, "summary", nil)}
				for _, msg := range messages {
					out = append(out, message.NewMessageWithContext(msg.Context(), msg.UUID, nil))
				}
				return out, nil
			})

		require.Equal(t, map[string]string{"a": "A", "b": "B", "summary": ""}, correlationIDs(b.outgoing(t)))
	})
}

func TestOptionsOfAFailedRunDoNotReachTheRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *router.Config) { c.Retry.Tries = 2 })
		runs := 0
		b.AddHandler("h", "in", b.subscriber(), "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			runs++
			if runs == 1 {
				outboxstore.SetOrderingKey(msg, "failed run")
				return nil, errPlanned
			}
			return message.Messages{msg}, nil
		})

		envelopes := b.outgoing(t, message.NewMessage("1", nil))
		require.Len(t, envelopes, 1)
		require.Empty(t, envelopes["1"].OrderingKey)
	})
}

func TestRepublishedMessageDoesNotKeepItsInboxKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.AddHandler("h", "in", b.subscriber(), "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			outboxstore.SetOrderingKey(msg, "order-1")
			msg.SetContext(context.Background())
			return message.Messages{msg}, nil
		})

		_, err := b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{
			Consumer:       "h",
			Topic:          "in",
			Message:        message.NewMessage("1", nil),
			IdempotencyKey: "inbox key",
		})
		require.NoError(t, err)

		e := b.outgoing(t)["1"]
		require.Equal(t, "order-1", e.OrderingKey)
		require.Empty(t, e.IdempotencyKey)
	})
}

func TestC12_RemovedCorrelationIDIsNotCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, withOuterMiddlewares)
		b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				delete(msg.Metadata, wm.CorrelationIDMetadataKey)
				return next(msg)
			}
		})

		b.AddHandler("h", "in", b.subscriber(), "out", nil, func(*message.Message) ([]*message.Message, error) {
			return message.Messages{message.NewMessage("out", nil)}, nil
		})

		envelopes := b.outgoing(t, correlated("1", "untrusted"))

		require.Equal(t, map[string]string{"out": ""}, correlationIDs(envelopes))
	})
}
