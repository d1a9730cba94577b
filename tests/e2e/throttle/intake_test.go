package throttle

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

func order(id, tenant, key string) *message.Message {
	msg := message.NewMessage("same", nil)
	msg.Metadata = message.Metadata{"id": id, "tenant": tenant, "key": key}
	return msg
}

func byMetadata(cfg router.SubscriberConfig) router.SubscriberConfig {
	cfg.MessageID = func(msg *message.Message) string { return msg.Metadata["id"] }
	cfg.IdempotencyKey = func(msg *message.Message) (string, string) { return msg.Metadata["tenant"], msg.Metadata["key"] }
	return cfg
}

func TestB18_IntakeKeepsTheRoutersKey(t *testing.T) {
	for name, cfg := range intakeModes {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, dialect.SQLite)
			h := s.harness(throttle.Config{PerTenant: each(throttle.Rule{Starts: 1})}, s.record)
			h.Router.AddConsumerHandler("intake", "orders", router.Configure(h.Subscriber, byMetadata(cfg)), throttle.Intake(s.inbox, consumer, nil))
			s.exec("INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key) VALUES ('charge', 'before', 'c', 'x')")
			require.NoError(t, h.Deliver("orders", order("1", "a", "x"), order("1", "a", "x"), order("2", "a", "y"), order("3", "b", "x"), order("4", "c", "x")))
			require.Equal(t, []string{"1", "3"}, s.started())
			require.NoError(t, h.Advance(time.Minute))
			require.Equal(t, []string{"1", "3", "2"}, s.started())
		})
	}
}

func TestB18_IntakeDoesNotMergeTheKeysOfTenants(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	h := s.harness(oneAtATime, s.record)
	h.Router.AddConsumerHandler("intake", "orders", router.Configure(h.Subscriber, byMetadata(router.SubscriberConfig{})),
		throttle.Intake(s.inbox, consumer, func(e *outboxstore.Envelope) error { e.Tenant = "free"; return nil }))
	require.NoError(t, h.Deliver("orders", order("1", "a", "x"), order("2", "b", "x")))
	require.Equal(t, []string{"1", "2"}, s.started())
}

func TestB18_IntakeRetainsMessagesThatItCannotAccept(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	h := routertest.New(t, router.Config{Inbox: s.inbox})
	h.Router.AddConsumerHandler("self", "loop", h.Subscriber, throttle.Intake(s.inbox, "self", nil))

	h.Router.AddConsumerHandler("intake", "orders", h.Subscriber, throttle.Intake(s.inbox, consumer, func(e *outboxstore.Envelope) error {
		e.Tenant = string(e.Message.Payload)
		return nil
	}))

	s.accept(envelopes("a", "", "a", 1))
	require.ErrorContains(t, h.Deliver("loop", message.NewMessage("1", nil)), "another consumer name")
	require.NoError(t, h.Deliver("orders", message.NewMessage("a0", []byte("other"))))
	require.ErrorIs(t, h.Deliver("orders", message.NewMessage("b", bytes.Repeat([]byte("x"), 300))), outboxstore.ErrInvalid)
	require.Len(t, h.Dead(), 2)
}

func TestB18_IntakeThatSetsTheTenantDeduplicatesEarlierKeys(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		for name, key := range map[string]string{"existing": "x", consumer: "z"} {
			require.NoError(t, s.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
				_, err := s.inbox.TryBegin(ctx, inbox.Key{Consumer: name, MessageID: "before", IdempotencyKey: key})
				return err
			}))
		}

		h := s.harness(oneAtATime, s.record)
		h.Router.AddConsumerHandler("existing", "orders", router.Configure(h.Subscriber, byMetadata(router.SubscriberConfig{Batch: 5})),
			throttle.Intake(s.inbox, consumer, func(e *outboxstore.Envelope) error { e.Tenant = "a"; return nil }))
		require.NoError(t, h.Deliver("orders", order("1", "", "x"), order("2", "", "y"), order("3", "", "z")))
		accepted := envelopes("", "k", "accepted", 1)
		accepted[0].Consumer = "existing"
		s.accept(accepted)

		require.NoError(t, h.Advance(0))
		require.Equal(t, []string{"2", "accepted0"}, s.started())
		require.Equal(t, 1, s.count("shop_stored WHERE consumer = 'charge' AND ordering_key = 'k'"))
	})
}

func TestB18_IntakeKeepsAMessageThatACrashedReplicaHasLeased(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		require.NoError(t, s.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(s.inbox).TakeLease(ctx, inbox.Key{Consumer: consumer, MessageID: "1"}, time.Hour)
			return err
		}))

		intake := throttle.Intake(s.inbox, consumer, nil)
		msg := message.NewMessage("1", nil)
		require.ErrorIs(t, intake(msg), inbox.ErrInFlight)

		s.exec("UPDATE inbox_messages SET lease_until = recorded_at")
		testutil.EventuallyNoError(t, "the intake after the lease has expired", func() error {
			return intake(msg)
		}, testutil.Showing(s.log.String))
		require.Equal(t, 1, s.count("shop_stored"))
	})
}
