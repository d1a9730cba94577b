package throttle

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// rejectingProvider returns a handler that records every call, and returns the given errors for its first calls.
func rejectingProvider(s *site, errs ...error) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		_ = s.record(msg)
		if call := len(s.started()); call <= len(errs) {
			return errs[call-1]
		}
		return nil
	}
}

func TestCooldownStopsCallsUntilItsEnd(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"transactional":      {},
		"leased":             {Mode: router.Leased},
		"shared transaction": {Batch: 4},
	} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				h := routertest.New(t, router.Config{Inbox: s.inbox})
				provider := rejectingProvider(s, backoff.RetryAfter(1800))
				addCharge(h.Router, s.inbox, router.Configure(h.Subscriber, cfg), func(msg *message.Message) error {
					if msg.UUID == "waiting" {
						attempt, err := middleware.Attempt(msg.Context())
						assert.NoError(t, err)
						assert.Equal(t, 1, attempt)
					}
					return provider(msg)
				})

				require.Error(t, h.Deliver(consumer, message.NewMessage("rejected", nil)))
				require.NoError(t, h.Deliver(consumer, message.NewMessage("waiting", nil)))
				require.NoError(t, h.Advance(25*time.Minute))
				require.Equal(t, []string{"rejected"}, s.started())

				require.NoError(t, h.Advance(5*time.Minute))
				require.ElementsMatch(t, []string{"rejected", "rejected", "waiting"}, s.started())
			})
		})
	}
}

// deadlineQueue is a broker whose ack deadline is shorter than the cooldown.
type deadlineQueue struct{ *fake.Queue }

func (deadlineQueue) InOrder() bool              { return false }
func (deadlineQueue) AckDeadline() time.Duration { return 30 * time.Second }

// The handlers' transactions can take every connection, so the pause must not need one while they are open.
func TestCooldownStartsOnAFullPool(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"transactional":      {},
		"shared transaction": {Batch: 4},
	} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				s.db.SetMaxOpenConns(2)
				ids := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
				broker := deadlineQueue{fake.NewQueue(len(ids), len(ids))}
				broker.Send(ids...)

				var recovered atomic.Bool
				provider := func(msg *message.Message) error {
					if !recovered.Load() {
						return backoff.RetryAfter(1800)
					}
					return s.record(msg)
				}

				s.serve(router.Config{}, func(r *router.Router) { addCharge(r, s.inbox, router.Configure(broker, cfg), provider) })
				s.awaitRows(1, "inbox_schema_pauses WHERE ends_at IS NOT NULL")
				s.await("an ack for every message", func() bool { return broker.Acks() == len(ids) })

				recovered.Store(true)
				_, err := s.inbox.Resume(t.Context(), consumer)
				require.NoError(t, err)
				s.awaitRows(0, "shop_stored")
				require.Subset(t, s.started(), ids)
			})
		})
	}
}

func TestCooldownKeepsTheOrderAndLastsAtMostAnHour(t *testing.T) {
	t.Parallel()
	s := newSite(t, dialect.SQLite)
	h := routertest.New(t, router.Config{Inbox: s.inbox})
	addCharge(h.Router, s.inbox, s.subscriber(s.inbox, throttle.Config{}), rejectingProvider(s, backoff.RetryAfter(86400)))
	s.accept(envelopes("", "account", "a", 3))

	require.Error(t, h.Advance(55*time.Minute))
	require.Equal(t, []string{"a0"}, s.started())

	require.NoError(t, h.Advance(5*time.Minute))
	require.Equal(t, []string{"a0", "a0", "a1", "a2"}, s.started())
}

func TestCooldownsDoNotUseUpTheGracePeriod(t *testing.T) {
	t.Parallel()
	s := newSite(t, dialect.SQLite)
	h := routertest.New(t, router.Config{Inbox: s.inbox, Retry: router.Retry{Pauses: []time.Duration{10 * time.Minute}}})
	rejection := backoff.RetryAfter(3600)
	addCharge(h.Router, s.inbox, h.Subscriber, rejectingProvider(s, rejection, rejection, rejection, rejection))

	require.Error(t, h.Deliver(consumer, message.NewMessage("a", nil)))
	_ = h.Advance(4 * time.Hour) // reports the rejections

	require.Empty(t, h.Dead())
	require.Len(t, s.started(), 5)
}

func TestCooldownLeavesAnOperatorsPause(t *testing.T) {
	for _, moment := range []string{"before the 429", "during the cooldown"} {
		t.Run(moment, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, dialect.SQLite)
			pause := func() {
				changed, err := s.inbox.Pause(context.Background(), inboxstore.Pause{Name: consumer, Reason: "incident"})
				assert.NoError(t, err)
				assert.True(t, changed)
			}

			h := routertest.New(t, router.Config{Inbox: s.inbox})
			provider := rejectingProvider(s, backoff.RetryAfter(600))
			leased := router.Configure(h.Subscriber, router.SubscriberConfig{Mode: router.Leased})
			addCharge(h.Router, s.inbox, leased, func(msg *message.Message) error {
				if moment == "before the 429" && len(s.started()) == 0 {
					pause()
				}
				return provider(msg)
			})

			require.Error(t, h.Deliver(consumer, message.NewMessage("a", nil)))
			if moment == "during the cooldown" {
				pause()
			}
			require.NoError(t, h.Advance(time.Hour))
			require.Len(t, s.started(), 1)

			_, err := s.inbox.Resume(t.Context(), consumer)
			require.NoError(t, err)
			require.NoError(t, h.Advance(0))
			require.Len(t, s.started(), 2)
		})
	}
}

func TestCooldownIgnoresOtherErrors(t *testing.T) {
	t.Parallel()
	s := newSite(t, dialect.SQLite)
	h := routertest.New(t, router.Config{Inbox: s.inbox, Retry: router.Retry{Tries: 1}})
	addCharge(h.Router, s.inbox, h.Subscriber, rejectingProvider(s, errUnavailable))

	require.ErrorIs(t, h.Deliver(consumer, message.NewMessage("a", nil)), errUnavailable)

	list, err := s.inbox.Pauses(t.Context())
	require.NoError(t, err)
	require.Empty(t, list)
}
