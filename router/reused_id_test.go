package router_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// newSameIDBroker returns a broker, and a function that publishes payloads under the same ID and waits for each ack.
func newSameIDBroker(t *testing.T) (broker *gochannel.GoChannel, publish func(payloads ...string)) {
	broker = gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
	return broker, func(payloads ...string) {
		for _, payload := range payloads {
			require.NoError(t, broker.Publish("a", message.NewMessage("id", []byte(payload))))
		}
	}
}

func withInbox(c *router.Config) { c.EnableInbox = router.On }

// replayByNumber replays every dead message, including those that a bulk replay skips.
func replayByNumber(t *testing.T, store *inboxstore.Store) {
	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range dead {
		_, err := store.ReplayDead(t.Context(), row.Seq)
		require.NoError(t, err)
	}
}

func TestReusedIDIsLoggedOncePerHandler(t *testing.T) {
	b := newBench(t, withInbox)
	broker, publish := newSameIDBroker(t)
	b.AddConsumerHandler("plain", "a", broker, doNothing)
	subscriber := router.Configure(broker, router.SubscriberConfig{Mode: router.Leased})
	b.AddConsumerHandler("leased", "a", subscriber, doNothing)
	b.AddConsumerHandler("shared", "a", router.Configure(broker, router.SubscriberConfig{Batch: 2}), doNothing)
	b.AddBatchHandler("batch", "a", broker, router.BatchConfig{}, ignoreBatch)
	b.AddConsumerHandler("keyed", "a", router.Configure(broker, router.SubscriberConfig{
		IdempotencyKey: func(*message.Message) (tenant, key string) { return "", "order" },
	}), doNothing)

	testutil.Run(t, b)
	publish("1", "1")
	require.False(t, b.log.Has("error"), b.log)

	publish("2", "3")
	for _, consumer := range []string{"plain", "leased", "shared", "batch"} {
		assert.Equal(t, 1, b.log.Count("error", "event=message_id_reused", "consumer="+consumer,
			"message_uuid=id", "unique UUID"), b.log)
	}

	assert.False(t, b.log.Has("error", "consumer=keyed"), b.log)
}

func TestRouterStoresAMessageWithAReusedID(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"UUID":      {},
		"MessageID": {MessageID: func(*message.Message) string { return "custom" }},
	} {
		t.Run(name, func(t *testing.T) {
			db, store, tables := newSQLiteInbox(t)
			b := newBench(t, withInbox, tables, func(c *router.Config) {
				c.OnDead = func(context.Context, inbox.Dead) error {
					t.Error("the dead hook ran")
					return nil
				}
			})
			broker, publish := newSameIDBroker(t)
			handled := make(chan string, 10)
			b.AddConsumerHandler("billing", "a", router.Configure(broker, cfg), func(msg *message.Message) error {
				handled <- msg.UUID + " " + string(msg.Payload)
				return nil
			})

			testutil.Run(t, b)
			publish("1", "2", "1", "2", "3")
			require.Equal(t, "id 1", testutil.Receive(t, "a handled message", handled))

			payloads, causes := awaitDeadRows(t, db, 2)
			require.ElementsMatch(t, []string{"2", "3"}, payloads)
			require.Contains(t, causes[0], "rejects message_id_reused")

			replayByNumber(t, store)
			require.ElementsMatch(t, []string{"id 2", "id 3"}, []string{
				testutil.Receive(t, "a handled message", handled),
				testutil.Receive(t, "a handled message", handled),
			})
			require.NoError(t, b.Close())
			require.Empty(t, handled)
		})
	}
}

func TestRouterStoresARetryWhoseIDWasReused(t *testing.T) {
	_, store, tables := newSQLiteInbox(t)
	b := newBench(t, withInbox, tables)
	broker, publish := newSameIDBroker(t)
	b.AddConsumerHandler("billing", "a", broker, doNothing)
	_, err := store.Pause(t.Context(), inbox.Pause{Name: "billing"})
	require.NoError(t, err)

	testutil.Run(t, b)
	publish("1", "2")

	_, err = store.Resume(t.Context(), "billing")
	require.NoError(t, err)
	b.awaitLog(t, "error", "event=message_dead_invalid")

	require.NoError(t, b.Close())
	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1)
}

func TestRouterSkipsTheOriginalOfAnEditedMessage(t *testing.T) {
	db, store, tables := newSQLiteInbox(t)
	b := newBench(t, withInbox, tables, func(c *router.Config) {
		c.Retry.Pauses = []time.Duration{}
		c.Retry.MaxAttempts = 1
	})

	broker, publish := newSameIDBroker(t)
	b.AddConsumerHandler("billing", "a", broker, func(msg *message.Message) error {
		if string(msg.Payload) == "broken" {
			return errors.New("broken")
		}
		return nil
	})

	testutil.Run(t, b)
	publish("broken")
	awaitDeadRows(t, db, 1)

	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	_, err = store.EditDead(t.Context(), dead[0].Seq, inbox.Edit{Payload: []byte("fixed"), By: "operator"})
	require.NoError(t, err)
	_, err = store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: "billing"})
	require.NoError(t, err)

	testutil.Eventually(t, "the edited message to be processed", func() bool {
		seen, _ := inboxtest.Protocol(store).Seen(t.Context(), inbox.Key{Consumer: "billing", MessageID: "id"})
		return seen
	}, testutil.Showing(b.log.String))

	publish("broken")
	awaitDeadRows(t, db, 0)
	assert.False(t, b.log.Has("error", "message_id_reused"), b.log)
}

// A duplicate can finish while the original delivery has committed but is still in a middleware.
// The router must not store that duplicate as a reused ID.
func TestRouterStoresNoConcurrentDuplicateOfTheHandledPayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, withInbox)
		release := make(chan struct{})
		var arrived atomic.Int32
		source := make(fake.Subscriber)
		subscriber := router.Configure(source, router.SubscriberConfig{Ordered: router.Off})
		h := b.AddConsumerHandler("billing", "a", subscriber, doNothing)
		h.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				switch arrived.Add(1) {
				case 1: // the first to arrive is not the handled payload
					<-release
				case 2:
					defer func() { <-release }()
				}
				return next(msg)
			}
		})

		testutil.Run(t, b)
		for _, payload := range []string{"other", "handled", "handled"} {
			msg := message.NewMessage("id", []byte(payload))
			msg.Metadata.Set("payload", payload)
			source <- msg
			synctest.Wait()
		}

		close(release)
		synctest.Wait()
		require.NoError(t, b.Close())
		dead := b.listDead(t)
		require.Len(t, dead, 1)
		require.Equal(t, "other", dead[0].Envelope.Message.Metadata.Get("payload"))
	})
}

// decoding gives source a marshaler that removes angle brackets.
func decoding(source fake.Subscriber) message.Subscriber {
	return fake.BeforeSubscribe(source, func(ctx context.Context) {
		broker.OfferDecoder(ctx, func(body []byte, _ string) (*message.Message, error) {
			return message.NewMessage("id", []byte(strings.Trim(string(body), "<>"))), nil
		})
	})
}

// undecoded returns a message that the subscriber's marshaler has failed to read.
func undecoded(ctx context.Context, id, body string) *message.Message {
	info := delivery.BrokerInfo{Unreadable: &delivery.Unreadable{Err: errors.New("planned")}}
	return message.NewMessageWithContext(delivery.WithBrokerInfo(ctx, info), id, []byte(body))
}

func TestRouterSkipsTheDuplicateOfAMessageThatWasDecodedOnReplay(t *testing.T) {
	db, store, tables := newSQLiteInbox(t)
	b := newBench(t, tables)
	source := make(fake.Subscriber)
	handled := make(chan string, 10)
	b.AddConsumerHandler("billing", "a", decoding(source), func(msg *message.Message) error {
		handled <- string(msg.Payload)
		return nil
	})

	testutil.Run(t, b)
	source <- undecoded(t.Context(), "id", "<1>")
	awaitDeadRows(t, db, 1)

	_, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: "billing"})
	require.NoError(t, err)
	require.Equal(t, "1", testutil.Receive(t, "a handled message", handled))

	duplicate := message.NewMessage("id", []byte("1"))
	source <- duplicate
	testutil.Receive(t, "the duplicate's ack", duplicate.Acked())

	assert.False(t, b.log.Has("error", "message_id_reused"), b.log)
}

func TestRouterReplaysAReusedIDThatWasDecodedOnReplay(t *testing.T) {
	db, store, tables := newSQLiteInbox(t)
	b := newBench(t, tables)
	source := make(fake.Subscriber)
	handled := make(chan string, 10)
	b.AddConsumerHandler("billing", "a", decoding(source), func(msg *message.Message) error {
		handled <- string(msg.Payload)
		return nil
	})

	b.AddSubscriberDecorators(fake.Split(func(msg *message.Message) []*message.Message {
		copied := msg.Copy()
		copied.SetContext(msg.Context())
		return []*message.Message{copied}
	}))

	testutil.Run(t, b)
	source <- message.NewMessage("id", []byte("1"))
	require.Equal(t, "1", testutil.Receive(t, "a handled message", handled))

	source <- undecoded(t.Context(), "", "<2>")
	awaitDeadRows(t, db, 1)

	// The first replay reveals the reused ID.
	replayByNumber(t, store)
	awaitDeadRows(t, db, 1)

	replayByNumber(t, store)

	require.Equal(t, "2", testutil.Receive(t, "a handled message", handled))
}

// An earlier release has written the inbox row, so nothing shows which payload was processed.
func TestInboxRowWithoutADigestSkipsEveryPayload(t *testing.T) {
	_, store, tables := newSQLiteInbox(t)
	require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := store.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: "id"})
		return err
	}))

	b := newBench(t, withInbox, tables)
	broker, publish := newSameIDBroker(t)
	b.AddConsumerHandler("billing", "a", broker, func(*message.Message) error {
		t.Error("the handler ran")
		return nil
	})

	testutil.Run(t, b)
	publish("1", "2", "1")
	require.NoError(t, b.Close())

	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Empty(t, dead)
}

func TestRouterStoresAReusedIDWithItsTenant(t *testing.T) {
	db, store, tables := newSQLiteInbox(t)
	b := newBench(t, withInbox, tables)
	b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			msg.Metadata.Set("tenant", "acme")
			return next(msg)
		}
	})

	broker, publish := newSameIDBroker(t)
	cfg := router.SubscriberConfig{IdempotencyKey: func(msg *message.Message) (tenant, key string) {
		return msg.Metadata.Get("tenant"), string(msg.Payload)
	}}
	b.AddConsumerHandler("billing", "a", router.Configure(broker, cfg), doNothing)

	testutil.Run(t, b)
	publish("1", "2")
	awaitDeadRows(t, db, 1)

	erased, err := store.Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
	require.NoError(t, err)
	require.Equal(t, 1, erased.Canceled)
}

func TestRouterReplaysAReusedIDWhoseUUIDAMiddlewareChanges(t *testing.T) {
	db, store, tables := newSQLiteInbox(t)
	b := newBench(t, withInbox, tables)
	handled := make(chan string, 10)

	b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			msg.UUID = "unwrapped"
			return next(msg)
		}
	})

	broker, publish := newSameIDBroker(t)
	cfg := router.SubscriberConfig{MessageID: func(*message.Message) string { return "custom" }}
	subscriber := router.Configure(broker, cfg)
	b.AddConsumerHandler("billing", "a", subscriber, func(msg *message.Message) error {
		handled <- string(msg.Payload)
		return nil
	})

	testutil.Run(t, b)
	publish("1", "2")
	awaitDeadRows(t, db, 1)

	replayByNumber(t, store)
	require.Equal(t, "1", testutil.Receive(t, "a handled message", handled))
	require.Equal(t, "2", testutil.Receive(t, "a handled message", handled))
}
