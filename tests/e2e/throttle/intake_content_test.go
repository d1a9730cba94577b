//go:build extended

package throttle

import (
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

func TestB18_CollisionOfIntakesIsDeadWithoutAHook(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		p := newShop(s)
		p.intake("capture", cfg, nil)
		p.intake("payout", cfg, nil)

		s.accept(envelopes("", "", "posted", 1))
		require.NoError(t, p.Deliver("capture", order("same", "", ""), order("payload", "", ""), order("key", "", "a"), order("first", "", "b"), order("step", "", "")))
		p.fail(errDeclined, "capture", order("compensated", "", ""))
		before := len(s.started())

		duplicates := []*message.Message{order("same", "", ""), order("compensated", "", "")}
		require.NoError(t, p.Deliver("payout", duplicates...))
		require.Len(t, p.Dead(), 1)

		otherStep := order("step", "", "")
		otherStep.Metadata.Set("step", "payout")

		for range 2 { // a redelivery adds no dead letter
			require.NoError(t, p.Deliver("payout",
				otherStep.Copy(),
				withPayload(order("second", "", "b"), "other"),
				withPayload(order("payload", "", ""), "other"),
				order("key", "", "other"),
				withPayload(order("compensated", "", ""), "other"),
				withPayload(order("posted0", "", ""), "other"),
			))
		}

		require.Len(t, s.started(), before)
		require.Len(t, p.refunds, 1)
		require.Len(t, p.Dead(), 7)

		for _, row := range p.Dead()[1:] {
			require.Equal(t, consumer, row.Consumer)
			require.Regexp(t, "^reused-", row.Envelope.Message.UUID)
			require.Contains(t, row.LastError, "prefix e.Message.UUID")

			_, err := p.inbox.ReplayDead(t.Context(), row.Seq)
			require.NoError(t, err)
		}

		require.NoError(t, p.Advance(0))
		require.ElementsMatch(t, []string{"step", "second", "payload", "key", "compensated", "posted0"}, s.started()[before:])
	})
}

func TestB18_IntakeThatAcceptsReusedIDsSkipsAConflict(t *testing.T) {
	p := newShop(newSite(t, dialect.SQLite))
	p.intake("billing", router.SubscriberConfig{AcceptWarnings: []string{"message_id_reused"}}, nil)
	p.accept(envelopes("", "", "posted", 1))

	require.NoError(t, p.Deliver("billing", withPayload(order("posted0", "", ""), "other")))

	require.Equal(t, []string{"posted0"}, p.started())
	require.Empty(t, p.Dead())
}

// The function that the application passes to Intake builds another payload in each run.
func TestB18_IntakeRecognizesADuplicateDespiteItsFunction(t *testing.T) {
	runs := 0
	stamp := func(e *outboxstore.Envelope) error {
		runs++
		e.Message.Payload = []byte(strconv.Itoa(runs))
		return nil
	}

	t.Run("dead", func(t *testing.T) {
		p := newShopWithoutHook(newSite(t, dialect.SQLite))
		p.intake("billing", router.SubscriberConfig{}, stamp)
		p.fail(errDeclined, "billing", order("1", "", ""))

		require.NoError(t, p.Deliver("billing", order("1", "", "")))

		require.Equal(t, []string{"1"}, p.started())
		require.Empty(t, p.Dead())
	})

	t.Run("compensated", func(t *testing.T) {
		p := newShop(newSite(t, dialect.SQLite))
		p.intake("billing", router.SubscriberConfig{}, stamp)
		p.fail(errDeclined, "billing", order("1", "", ""))

		require.NoError(t, p.Deliver("billing", order("1", "", "")))

		require.Empty(t, p.started())
		require.Len(t, p.Dead(), 1)
	})

	t.Run("processed, and purged in the intake", func(t *testing.T) {
		p := newShop(newSite(t, dialect.SQLite))
		p.intake("billing", router.SubscriberConfig{}, stamp)
		require.NoError(t, p.Deliver("billing", order("1", "", "")))
		p.exec("DELETE FROM inbox_messages WHERE consumer = 'billing'")

		require.NoError(t, p.Deliver("billing", order("1", "", "")))

		require.Equal(t, []string{"1"}, p.started())
		require.Empty(t, p.Dead())
	})
}

func TestB18_IntakesThatSetTheTenantKeepSeparateKeys(t *testing.T) {
	p := newShop(newSite(t, dialect.SQLite))
	p.intake("capture/v1", router.SubscriberConfig{}, setTenant)
	p.intake("payout/v1", router.SubscriberConfig{}, setTenant)
	p.intake("plain", router.SubscriberConfig{}, nil)
	long := strings.Repeat("x", outboxstore.MaxText)
	require.NoError(t, p.Deliver("capture/v1", order("1", "", long)))
	require.NoError(t, p.Deliver("payout/v1", order("2", "", long)))

	require.NoError(t, p.Deliver("plain", order("3", "", "y")))
	require.NoError(t, p.Deliver("payout/v1", order("4", "", "y")))
	require.Len(t, p.Dead(), 1)
	require.Equal(t, []string{"1", "2", "3"}, p.started())
}

func TestB18_IntakeUsesTheIDAndKeyOfItsEnvelope(t *testing.T) {
	p := newShop(newSite(t, dialect.SQLite))
	p.intake("plain", router.SubscriberConfig{}, nil)
	p.intake("tenant", router.SubscriberConfig{}, setTenant)

	p.intake("prefix", router.SubscriberConfig{}, func(e *outboxstore.Envelope) error {
		e.Message.UUID = "p/" + e.Message.UUID
		e.IdempotencyKey = "same"
		return setTenant(e)
	})

	posted := envelopes("", "", "posted", 1)
	posted[0].IdempotencyKey = "posted"
	p.accept(posted)
	require.NoError(t, p.Deliver("plain", withPayload(order("duplicate", "", "posted"), "other")))
	require.NoError(t, p.Deliver("tenant", order("keyless1", "", ""), order("keyless2", "", "")))

	p.fail(errDeclined, "plain", order("1", "", "a"), order("p/2", "", "b"))
	require.NoError(t, p.Deliver("prefix", order("2", "", "c")))

	require.NoError(t, p.Deliver("prefix", order("1", "", "a"), order("3", "", "d")))
	require.Len(t, p.Dead(), 3, "the dead messages of the other intake remain")
	require.Equal(t, []string{"posted0", "keyless1", "keyless2", "p/1"}, p.started())
}

func TestB18_IntakeLogsReorderingAndUnverifiedDuplicates(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, watermill.NopLogger{})
	s.exec("INSERT INTO inbox_messages (consumer, message_id) VALUES ('charge', 'purged')")

	s.serve(router.Config{}, func(r *router.Router) {
		for name, ordered := range map[string]router.Switch{"ordered": router.On, "unordered": router.Off} {
			settings := router.SubscriberConfig{Ordered: ordered, AcceptWarnings: []string{"intake_order_not_kept"}}
			r.AddConsumerHandler(name, name, router.Configure(broker, settings), throttle.Intake(s.inbox, consumer, nil))
		}
	})

	require.NoError(t, broker.Publish("unordered", message.NewMessage("1", nil)))
	require.NotContains(t, s.log.String(), "intake_")
	require.NoError(t, broker.Publish("ordered", message.NewMessage("1", nil), message.NewMessage("2", nil), message.NewMessage("purged", nil)))
	require.Equal(t, 1, s.log.Count("info", "intake_order_not_kept"), s.log)
	require.Equal(t, 1, s.log.Count("error", "intake_duplicate_unverified"), s.log)
	require.Equal(t, 2, s.count("shop_stored"))
}

func TestB18_HandlerGetsTheMessageOfTheBroker(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		var received []*message.Message
		h := s.harness(oneAtATime, func(msg *message.Message) error {
			received = append(received, msg.Copy())
			return errUnavailable
		})

		h.Router.AddConsumerHandler("billing", "payments", h.Subscriber, throttle.Intake(s.inbox, consumer, func(e *outboxstore.Envelope) error {
			e.OrderingKey = "\x00\xff" + e.Message.UUID
			return nil
		}))

		sent := map[string]*message.Message{"nil": message.NewMessage("nil", nil), "empty": message.NewMessage("empty", []byte{})}
		sent["nil"].Metadata.Set("\xfe", strings.Repeat("\x00\xff", outboxstore.MaxMetadata/2-1))
		sent["empty"].Metadata.Set("k", strings.Repeat("x", outboxstore.MaxMetadata-1))
		require.ErrorIs(t, h.Deliver("payments", sent["nil"], sent["empty"]), errUnavailable)
		require.Equal(t, 2, s.giveUpAll())
		require.Equal(t, 2, s.replayAll())
		require.ErrorIs(t, h.Advance(0), errUnavailable)
		require.Len(t, received, 4)

		for _, msg := range received {
			require.Equal(t, sent[msg.UUID].Payload, msg.Payload)
			require.True(t, maps.Equal(sent[msg.UUID].Metadata, msg.Metadata), msg.UUID)
		}

		large := message.NewMessage("large", nil)
		large.Metadata.Set("k", strings.Repeat("\xff", outboxstore.MaxMetadata))
		require.ErrorIs(t, h.Deliver("payments", large), outboxstore.ErrInvalid)
	})
}
