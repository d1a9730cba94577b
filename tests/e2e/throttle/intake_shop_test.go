package throttle

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

var (
	errUnavailable = errors.New("unavailable")
	errDeclined    = middleware.Permanent(errors.New("declined"))

	intakeModes = map[string]router.SubscriberConfig{"transactional": {}, "leased": {Mode: router.Leased}, "shared": {Batch: 5}}
)

// shop charges payments behind intakes, on a manual clock.
type shop struct {
	*site
	*routertest.Harness
	failure error // of the throttled handler
	refunds []inbox.Dead
}

// newShop returns a shop that refunds its dead payments.
func newShop(s *site) *shop {
	p := &shop{site: s}
	return p.open(func(_ context.Context, dead inbox.Dead) error {
		p.refunds = append(p.refunds, dead)
		return nil
	})
}

func newShopWithoutHook(s *site) *shop { return (&shop{site: s}).open(nil) }

// open creates the shop's router and its throttled handler, and returns p.
func (p *shop) open(onDead func(context.Context, inbox.Dead) error) *shop {
	s := p.site
	p.Harness = routertest.New(s.t, router.Config{
		Inbox: s.inbox, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Minute}}, OnDead: onDead,
	})

	p.Router.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, oneAtATime), func(msg *message.Message) error {
		if p.failure != nil {
			return p.failure
		}
		return s.record(msg)
	})

	return p
}

// intake adds an intake whose topic is its name.
func (p *shop) intake(name string, cfg router.SubscriberConfig, describe func(*outboxstore.Envelope) error) {
	p.Router.AddConsumerHandler(name, name, router.Configure(p.Subscriber, byMetadata(cfg)), throttle.Intake(p.inbox, consumer, describe))
}

// fail delivers messages while the throttled handler returns err.
func (p *shop) fail(err error, topic string, messages ...*message.Message) {
	p.t.Helper()
	p.failure = err
	require.ErrorIs(p.t, p.Deliver(topic, messages...), err)
	p.failure = nil
}

func (s *site) replayAll() int {
	changed, err := s.inbox.ReplayAllDead(s.t.Context(), inboxstore.DeadFilter{IncludeCompensated: true})
	require.NoError(s.t, err)
	return changed.Changed
}

func (s *site) giveUpAll() int {
	changed, err := s.inbox.GiveUpAll(s.t.Context(), inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	return changed.Changed
}

func setTenant(e *outboxstore.Envelope) error {
	e.Tenant = "free"
	return nil
}

func withPayload(msg *message.Message, payload string) *message.Message {
	msg.Payload = []byte(payload)
	return msg
}

// serve runs a real router until the test ends.
func (s *site) serve(cfg router.Config, add func(*router.Router)) {
	cfg.Inbox = s.inbox
	cfg.EnableInbox = router.On
	cfg.Accepted.Poll = 100 * time.Millisecond
	r, err := router.New(cfg, s.log)
	require.NoError(s.t, err)

	add(r)
	testutil.Run(s.t, r)
}

func inEachMode(t *testing.T, test func(*testing.T, *site, router.SubscriberConfig)) {
	t.Parallel()
	for name, cfg := range intakeModes {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) { test(t, s, cfg) })
		})
	}
}
