package throttle

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/cenkalti/backoff/v5"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// cooldownSite has the recipe's table, and a provider that records every call.
type cooldownSite struct {
	*site
	app      *sqlx.DB
	failures chan error // for the provider's next calls
}

func newCooldownSite(s *site) *cooldownSite {
	s.exec(createCooldowns)
	s.exec(insertCooldown)
	return &cooldownSite{s, sqlx.NewDb(s.db, s.dialect.Name), make(chan error, 2)}
}

func (s *cooldownSite) call(msg *message.Message) error {
	_ = s.record(msg)
	select {
	case err := <-s.failures:
		return err
	default:
		return nil
	}
}

func (s *cooldownSite) until() time.Time {
	var ms int64
	assert.NoError(s.t, s.app.Get(&ms, `SELECT until_ms FROM cooldowns`))
	return time.UnixMilli(ms)
}

// expire simulates an hour, which is the longest cooldown.
func (s *cooldownSite) expire() { s.exec(`UPDATE cooldowns SET until_ms = until_ms - 3600000`) }

// start runs a replica on which a single failed attempt makes a message dead.
func (s *cooldownSite) start() (deliveries *atomic.Int32, stop func()) {
	const delay = 20 * time.Millisecond
	store := s.newInbox()
	deliveries = new(atomic.Int32)

	r, err := router.New(router.Config{
		Inbox: store, Retry: router.Retry{MaxAttempts: 1},
		Accepted: inboxstore.SubscriberConfig{Poll: delay, MinRetry: delay, MaxRetry: delay},
	}, s.log)
	require.NoError(s.t, err)

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			defer deliveries.Add(1)
			return next(msg)
		}
	})

	addCharge(r, s.app, s.subscriber(store, throttle.Config{Workers: 1}), router.SubscriberConfig{}, s.call)
	stop = testutil.Run(s.t, r)

	return deliveries, stop
}

func TestCooldownStopsAllReplicasAndSurvivesARestart(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, base *site) {
		s := newCooldownSite(base)
		s.failures <- backoff.RetryAfter(3600)
		s.accept(envelopes("", "account", "a", 2))

		for _, prefix := range []string{"b", "c"} {
			first, stopFirst := s.start()
			second, stopSecond := s.start()
			s.await("the first delivery", func() bool { return first.Load()+second.Load() > 0 })
			s.accept(envelopes("", "", prefix, 2))
			s.await("three deliveries on each replica, or a second start", func() bool {
				return (first.Load() > 2 && second.Load() > 2) || len(s.started()) > 1
			})
			stopFirst()

			stopSecond()
			require.Equal(t, []string{"a0"}, s.started())
		}

		s.start()
		s.expire()
		require.ElementsMatch(t, []string{"a0", "a0", "a1", "b0", "b1", "c0", "c1"}, s.awaitStarts(7))
	})
}

func TestCooldownEndsAutomaticallyAndKeepsTheOrder(t *testing.T) {
	t.Parallel()
	s := newCooldownSite(newSite(t, dialect.SQLite))
	s.failures <- &backoff.RetryAfterError{Duration: 200 * time.Millisecond}
	s.accept(envelopes("", "account", "a", 3))
	s.start()
	require.Equal(t, []string{"a0", "a0", "a1", "a2"}, s.awaitStarts(4))
}

func TestCooldownLeavesAnOperatorsPause(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, base *site) {
		s := newCooldownSite(base)
		pause := func() {
			changed, err := s.inbox.Pause(t.Context(), inboxstore.Pause{Name: consumer, By: "operator"})
			assert.NoError(t, err)
			assert.True(t, changed)
		}

		resume := func() {
			changed, err := s.inbox.Resume(t.Context(), consumer)
			require.NoError(t, err)
			require.True(t, changed)
		}

		h := routertest.New(t, router.Config{Inbox: s.inbox})
		addCharge(h.Router, s.app, s.subscriber(s.inbox, throttle.Config{}), router.SubscriberConfig{}, func(msg *message.Message) error {
			if len(s.started()) == 0 {
				pause()
			}
			return s.call(msg)
		})

		newCalls := func() int {
			before := len(s.started())
			_ = h.Advance(6 * time.Minute) // reports the nacks
			return len(s.started()) - before
		}

		s.failures <- backoff.RetryAfter(3600)
		s.failures <- backoff.RetryAfter(3600)
		s.accept(envelopes("", "", "a", 1))

		require.Equal(t, 1, newCalls())

		s.expire()
		require.Zero(t, newCalls(), "paused before the 429")

		resume()

		require.Equal(t, 1, newCalls())

		pause()
		resume()
		require.Zero(t, newCalls(), "resumed during the cooldown")

		pause()
		s.expire()
		require.Zero(t, newCalls(), "paused during the cooldown")

		resume()
		require.Equal(t, 1, newCalls())
	})
}

func TestCooldownKeepsTheLatestEndUpToAnHour(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, base *site) {
		s := newCooldownSite(base)
		reject := func(seconds int, duringCall func()) {
			err := withCooldown(s.app, "provider", func(*message.Message) error {
				duringCall()
				return backoff.RetryAfter(seconds)
			})(message.NewMessage("a", nil))
			require.NoError(t, err)
		}

		for _, seconds := range [][2]int{{60, 86400}, {86400, 60}} {
			began := time.Now().Truncate(time.Millisecond)
			reject(seconds[0], func() { reject(seconds[1], func() {}) })
			require.WithinRange(t, s.until(), began.Add(time.Hour), time.Now().Add(time.Hour))
			s.expire()
		}
	})
}

func TestCooldownUsesNoAttempt(t *testing.T) {
	t.Parallel()

	for _, source := range []string{"broker", "inbox"} {
		for _, destination := range []string{"table", "topic"} {
			t.Run(source+"/dead-letter "+destination, func(t *testing.T) {
				s := newCooldownSite(newSite(t, dialect.SQLite))
				settings := router.Config{Inbox: s.inbox, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Second}, MaxAttempts: 2}}
				wantCalls := 3
				if destination == "topic" {
					settings.Retry = router.Retry{Tries: 1}
					wantCalls = 2
					settings.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: publishFunc(nil)} // the harness replaces the publisher
				}

				h := routertest.New(t, settings)
				s.failures <- backoff.RetryAfter(3600)
				s.failures <- errUnavailable

				if source == "broker" {
					addCharge(h.Router, s.app, h.Subscriber, router.SubscriberConfig{}, s.call)
					_ = h.Deliver(consumer, message.NewMessage("a0", nil)) // reports the nack
				} else {
					addCharge(h.Router, s.app, s.subscriber(s.inbox, throttle.Config{}), router.SubscriberConfig{}, s.call)
					s.accept(envelopes("", "", "a", 1))
				}

				_ = h.Advance(time.Minute)
				s.exec(`DELETE FROM cooldowns`) // makes the read fail
				_ = h.Advance(10 * time.Minute)
				require.Len(t, s.started(), 1)
				require.Empty(t, h.Dead())
				require.Empty(t, h.Published("dead"))

				s.exec(insertCooldown)
				_ = h.Advance(20 * time.Minute)
				require.Equal(t, destination == "topic", len(h.Published("dead")) == 1)
				require.Len(t, s.started(), wantCalls, "another error follows the whole retry schedule")
				require.Zero(t, s.until().UnixMilli(), "another error starts no cooldown")
			})
		}
	}
}

// Either middleware can keep a nack from reaching the router.
func TestCooldownLosesNoMessageBehindAMiddleware(t *testing.T) {
	t.Parallel()

	for name, outer := range map[string]message.HandlerMiddleware{
		"InstantAck": middleware.InstantAck,
		"copy": func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				copied := msg.Copy()
				copied.SetContext(msg.Context())
				return next(copied)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCooldownSite(newSite(t, dialect.SQLite))
			h := routertest.New(t, router.Config{Inbox: s.inbox})
			h.Router.AddMiddleware(outer)
			addCharge(h.Router, s.app, h.Subscriber, router.SubscriberConfig{}, s.call)
			s.failures <- backoff.RetryAfter(3600)

			for _, id := range []string{"a", "b"} {
				require.Error(t, h.Deliver(consumer, message.NewMessage(id, nil)))
			}

			s.expire()
			require.NoError(t, h.Advance(time.Minute))
			require.ElementsMatch(t, []string{"a", "a", "b"}, s.started())
		})
	}
}
