//go:build extended

package outgoing_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// readsInOrder makes the service's subscriber an ordered one.
func (s *service) readsInOrder() {
	s.settings.Transport = transport.Properties{Ordering: transport.OrderedByTopic, InFlight: 1}
}

// orderingKeys returns the stored ordering key of each outbox message, by ID.
func (s *service) orderingKeys() map[string]string {
	rows, err := s.outbox.List(s.t.Context(), outboxstore.Filter{})
	require.NoError(s.t, err)

	keys := map[string]string{}
	for _, row := range rows {
		keys[row.Envelope.Message.UUID] = row.Envelope.OrderingKey
	}
	return keys
}

func numbered(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("%04d", i))
	}
	return ids
}

func relay(msg *message.Message) ([]*message.Message, error) {
	return message.Messages{message.NewMessage(msg.UUID, nil)}, nil
}

func TestC7_OutputOfAnOrderedHandlerArrivesInOrder(t *testing.T) {
	t.Parallel()

	// The mode "batch" waits for a second message, which an ordered subscriber does not send.
	for _, name := range []string{"transactional", "shared", "leased"} {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				ids := numbered(6)
				broker := &fake.Publisher{}
				handled := make(chan struct{})
				var sawKey atomic.Bool

				s.readsInOrder()
				s.config.Publisher = fake.PublisherFunc(func(topic string, messages ...*message.Message) error {
					if messages[0].UUID == ids[0] { // all later messages could overtake this one
						<-handled
					}
					if outboxstore.FromMessage(topic, messages[0]).OrderingKey != "" {
						sawKey.Store(true)
					}
					return broker.Publish(topic, messages...)
				})
				modes[name](s, "billed", relay)

				for _, id := range ids {
					s.deliver(id)
				}
				close(handled)

				testutil.EventuallyEqual(t, "the output", len(ids), broker.Count)
				require.Equal(t, ids, broker.IDs())
				require.False(t, sawKey.Load(), "the publisher has seen the derived key")
			})
		})
	}
}

func TestC7_WhichOutgoingMessagesShareADerivedKey(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.readsInOrder()
		leased(s, "billed", func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()

			keyed := event(ctx, "keyed", "")
			outboxstore.SetOrderingKey(keyed, "account-1")
			scheduled := event(ctx, "scheduled", "")
			outboxstore.SetDueAt(scheduled, time.Now().Add(time.Hour))
			delayed := event(delay.WithContext(ctx, delay.For(time.Hour)), "delayed", "")
			overdue := event(ctx, "overdue", "")
			outboxstore.SetDueAt(overdue, time.Now().Add(-time.Hour))

			err := errors.Join(
				s.outbox.Publisher().Publish("billed", event(ctx, "published", ""), keyed, scheduled, delayed, overdue),
				s.outbox.Publisher().Publish("audit", event(ctx, "audit", "")),
				middleware.OnComplete(ctx, func(ctx context.Context) error {
					_, err := s.outbox.Append(ctx, outboxstore.Envelope{Topic: "billed", Message: message.NewMessage("completed", nil)})
					return err
				}),
			)
			return message.Messages{message.NewMessage("returned", nil)}, err
		})

		s.deliver("17")

		keys := s.orderingKeys()
		derived := keys["returned"]
		require.NotEmpty(t, derived, s.log)
		require.NotContains(t, []string{"", derived}, keys["audit"], "each topic has a separate key")

		delete(keys, "audit")
		require.Equal(t, map[string]string{
			"returned": derived, "published": derived, "completed": derived, "overdue": derived,
			"keyed": "account-1", "scheduled": "", "delayed": "",
		}, keys)
	})
}

func TestC7_DerivedKeyFollowsTheHandlersOrder(t *testing.T) {
	t.Parallel()

	inOrder := transport.Properties{Ordering: transport.OrderedByTopic, InFlight: 1}
	unordered := transport.Properties{Ordering: transport.Unordered}
	byAccount := func(msg *message.Message) string { return msg.UUID[:1] }

	for name, c := range map[string]struct {
		settings router.SubscriberConfig
		keys     int // the distinct keys of the output for a1, a2 and b1
	}{
		"ordered subscriber":   {settings: router.SubscriberConfig{Transport: inOrder}, keys: 1},
		"without an inbox":     {settings: router.SubscriberConfig{Transport: inOrder, EnableInbox: router.Off}, keys: 1},
		"OrderingKey":          {settings: router.SubscriberConfig{Transport: unordered, OrderingKey: byAccount}, keys: 2},
		"unordered subscriber": {settings: router.SubscriberConfig{Transport: unordered}},
		"Ordered off":          {settings: router.SubscriberConfig{Transport: inOrder, OrderingKey: byAccount, Ordered: router.Off}},
	} {
		t.Run(name, func(t *testing.T) {
			suite.OnEngines(t, func(t *testing.T, s *service) {
				s.settings = c.settings
				s.config.Retry = router.Retry{} // OrderingKey requires a backoff
				transactional(s, "billed", relay)

				for _, id := range []string{"a1", "a2", "b1"} {
					s.deliver(id)
				}

				keys := s.orderingKeys()
				require.Len(t, keys, 3)
				require.Equal(t, keys["a1"], keys["a2"])

				distinct := map[string]bool{keys["a1"]: true, keys["b1"]: true}
				delete(distinct, "")
				require.Len(t, distinct, c.keys)
			}, "sqlite")
		})
	}
}

func TestC7_BatchOutputWithoutACauseSharesOneKey(t *testing.T) {
	suite.OnEngines(t, func(t *testing.T, s *service) {
		s.config.Retry = router.Retry{} // OrderingKey requires a backoff
		s.settings.OrderingKey = func(msg *message.Message) string { return msg.UUID }
		s.run(func(r *router.Router, subscriber message.Subscriber) {
			handle := func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
				in := messages[0]
				return message.Messages{
					event(in.Context(), "for "+in.UUID, ""),
					event(ctx, "sum "+in.UUID, ""),
					message.NewMessage("total "+in.UUID, nil),
				}, nil
			}
			r.AddBatchHandler("billing", "orders", subscriber, router.BatchConfig{PublishTopic: "billed"}, handle)
		})

		s.deliver("a")
		s.deliver("b")

		keys := s.orderingKeys()
		require.NotEmpty(t, keys["total a"])
		require.Equal(t, keys["total a"], keys["total b"])
		require.Equal(t, keys["total a"], keys["sum b"])
		require.NotEqual(t, keys["for a"], keys["for b"])
	}, "sqlite")
}

// The returned messages of a shared transaction are inserted after its last handler. A message that a later handler
// publishes must not overtake them.
func TestA21_C7_PublishedOutputFollowsBufferedOutput(t *testing.T) {
	suite.OnEngines(t, func(t *testing.T, s *service) {
		var transactions sync.Map // of each message's latest run, by ID
		s.config.Retry = router.Retry{}
		s.settings.OrderingKey = func(*message.Message) string { return "account-1" }
		shared(s, "billed", func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			tx, err := uow.Tx[*sql.Tx](ctx)
			if err != nil {
				return nil, err
			}
			transactions.Store(msg.UUID, tx)

			err = s.outbox.Publisher().Publish("billed", event(ctx, "published "+msg.UUID, ""))
			return message.Messages{event(ctx, "returned "+msg.UUID, "")}, err
		})

		s.deliver(numbered(20)...)

		output := s.outboxIDs()
		require.Len(t, output, 40)

		lastPublished := map[any]string{} // by transaction, because concurrent ones have no order
		for _, out := range output {
			way, id, _ := strings.Cut(out, " ")
			tx, _ := transactions.Load(id)
			if way == "published" {
				lastPublished[tx] = id
			}
			require.Equal(t, id, lastPublished[tx], output)
		}
	}, "postgres")
}

func TestC7_PostponedOutputBlocksNoLaterOutput(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		broker := &fake.Publisher{}
		s.readsInOrder()
		s.config.Publisher = broker
		transactional(s, "billed", func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			if err := s.outbox.Publisher().Publish("billed", event(ctx, "reminder", "")); err != nil {
				return nil, err
			}

			_, err := s.outbox.Reschedule(ctx, "billed", "reminder", time.Now().Add(time.Hour))
			return message.Messages{message.NewMessage("receipt", nil)}, err
		})

		s.deliver("17")

		testutil.EventuallyEqual(t, "the receipt", []string{"receipt"}, broker.IDs, testutil.Showing(s.log.String))
	})
}
