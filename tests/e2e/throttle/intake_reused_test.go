//go:build extended

package throttle

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

const declinedByIntake = "invalid" // a payload

// changedByIntake is a payload that the intake replaces.
const changedByIntake = "original"

// till charges the payloads of the topic "payments", with or without an intake.
type till struct {
	*site
	*routertest.Harness
	declines bool
	charged  []string
}

func newTill(s *site, accepted []string, throttled bool) *till {
	p := &till{site: s}
	p.Harness = routertest.New(s.t, router.Config{Inbox: s.inbox, AcceptWarnings: accepted})

	charge := func(msg *message.Message) error {
		if p.declines {
			return errDeclined
		}
		p.charged = append(p.charged, string(msg.Payload))
		return nil
	}

	describe := func(e *outboxstore.Envelope) error {
		if string(e.Message.Payload) == declinedByIntake {
			return errDeclined
		}
		if string(e.Message.Payload) == changedByIntake {
			e.Message.Payload = []byte("changed")
		}
		return setTenant(e)
	}

	subscriber := router.Configure(p.Subscriber, byMetadata(router.SubscriberConfig{}))
	if throttled {
		p.Router.AddConsumerHandler("intake", "payments", subscriber, throttle.Intake(s.inbox, consumer, describe))
		p.Router.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, oneAtATime), charge)
	} else {
		p.Router.AddConsumerHandler(consumer, "payments", subscriber, charge)
	}
	return p
}

func (p *till) decline(msg *message.Message) {
	p.declines = true
	defer func() { p.declines = false }()

	require.ErrorIs(p.t, p.Deliver("payments", msg), errDeclined)
}

// declineAccepted stores msg for the throttled consumer, without the intake, and makes it dead.
func (p *till) declineAccepted(msg *message.Message) {
	p.declines = true
	defer func() { p.declines = false }()

	msg.UUID = msg.Metadata["id"]
	e := outboxstore.Envelope{Message: msg, Tenant: "free", IdempotencyKey: msg.Metadata["key"]}
	p.accept([]inboxstore.Envelope{{Consumer: consumer, Envelope: e}})
	require.ErrorIs(p.t, p.Advance(0), errDeclined)
}

func (p *till) deadPayloads() (payloads []string) {
	for _, row := range p.Dead() {
		payloads = append(payloads, string(row.Envelope.Message.Payload))
	}
	return payloads
}

// withAndWithoutAnIntake requires the same result from both setups.
func withAndWithoutAnIntake(t *testing.T, accepted []string, test func(*testing.T, *till)) {
	t.Parallel()

	for name, throttled := range map[string]bool{"intake": true, "direct": false} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) { test(t, newTill(s, accepted, throttled)) })
		})
	}
}

// paymentOf returns a message whose ID is always "1".
func paymentOf(payload, key string) *message.Message {
	return withPayload(order("1", "", key), payload)
}

func TestB18_RouterStoresADeadMessageWhoseIDIsReused(t *testing.T) {
	withAndWithoutAnIntake(t, nil, func(t *testing.T, p *till) {
		p.decline(paymentOf("first", ""))

		require.NoError(t, p.Deliver("payments", paymentOf("second", "")))

		require.Equal(t, []string{"second"}, p.charged)
		require.Equal(t, []string{"first"}, p.deadPayloads())
		first := p.Dead()[0]
		require.Contains(t, first.LastError, errDeclined.Error())

		require.Zero(t, p.replayAll(), "a bulk replay skips the row")
		_, err := p.inbox.ReplayDead(t.Context(), first.Seq)
		require.NoError(t, err)
		require.NoError(t, p.Advance(0))
		require.Equal(t, []string{"second", "first"}, p.charged)
	})
}

func TestB18_IntakeStoresADeadAcceptedMessageWhoseIDIsReused(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newTill(s, nil, true)
		p.declineAccepted(paymentOf("first", ""))

		require.NoError(t, p.Deliver("payments", paymentOf("second", "")))

		require.Equal(t, []string{"second"}, p.charged)
		require.Equal(t, []string{"first"}, p.deadPayloads())

		_, err := p.inbox.ReplayDead(t.Context(), p.Dead()[0].Seq)
		require.NoError(t, err)
		require.NoError(t, p.Advance(0))
		require.Equal(t, []string{"second", "first"}, p.charged)
	})
}

func TestB18_ResendReplacesADeadAcceptedMessage(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newTill(s, nil, true)
		p.declineAccepted(paymentOf("first", "x"))

		// The intake leaves this tenant unchanged, so both messages have the key in the same form.
		require.NoError(t, p.Deliver("payments", withPayload(order("1", "free", "x"), "corrected")))

		require.Equal(t, []string{"corrected"}, p.charged)
		require.Empty(t, p.deadPayloads(), "the idempotency key shows that it is the same payment")
	})
}

func TestB18_CopyReplacesADeadAcceptedMessageIfTheIntakeChangesItsPayload(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newTill(s, nil, true)
		p.declineAccepted(paymentOf(changedByIntake, ""))

		require.NoError(t, p.Deliver("payments", paymentOf(changedByIntake, "")))

		require.Equal(t, []string{"changed"}, p.charged)
		require.Empty(t, p.deadPayloads())
	})
}

func TestB18_IntakeStoresItsFailedMessageIfAFreedIDIsReused(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newTill(s, nil, true)
		p.decline(paymentOf("first", ""))
		require.ErrorIs(t, p.Deliver("payments", paymentOf(declinedByIntake, "")), errDeclined)
		require.ElementsMatch(t, []string{"first", declinedByIntake}, p.deadPayloads())

		require.NoError(t, p.Deliver("payments", paymentOf("third", "")))

		require.Equal(t, []string{"third"}, p.charged)
		require.ElementsMatch(t, []string{"first", declinedByIntake}, p.deadPayloads())
	})
}

func TestB18_RouterStoresBothPayloadsIfBothAreDeclined(t *testing.T) {
	withAndWithoutAnIntake(t, nil, func(t *testing.T, p *till) {
		p.decline(paymentOf("first", "x"))
		p.decline(paymentOf("second", "y"))

		require.ElementsMatch(t, []string{"first", "second"}, p.deadPayloads())
	})
}

func TestB18_ResendReplacesItsDeadMessage(t *testing.T) {
	withAndWithoutAnIntake(t, nil, func(t *testing.T, p *till) {
		p.decline(paymentOf("first", "x"))

		require.NoError(t, p.Deliver("payments", paymentOf("corrected", "x")))

		require.Equal(t, []string{"corrected"}, p.charged)
		require.Empty(t, p.deadPayloads(), "the idempotency key shows that it is the same payment")
	})
}

func TestB18_AcceptedReuseLeavesADeadMessage(t *testing.T) {
	withAndWithoutAnIntake(t, []string{"message_id_reused"}, func(t *testing.T, p *till) {
		p.decline(paymentOf("first", ""))

		require.NoError(t, p.Deliver("payments", paymentOf("second", "")))

		require.Equal(t, []string{"second"}, p.charged)
		require.Equal(t, []string{"first"}, p.deadPayloads())
	})
}

func TestB18_SkippedPayloadLeavesTheDeadMessageWithItsID(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newTill(s, nil, true)
		p.decline(paymentOf("first", "x"))
		posted := envelopes("", "", "posted", 1)
		posted[0].IdempotencyKey = "y"
		s.accept(posted)

		require.NoError(t, p.Deliver("payments", paymentOf("second", "y")))

		dead, err := s.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, dead, 1)
		require.Equal(t, "1", dead[0].Envelope.Message.UUID)
		require.Equal(t, errDeclined.Error(), dead[0].LastError)
	})
}
