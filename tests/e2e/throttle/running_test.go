//go:build extended

package throttle

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// awaitLimit waits until a later claim has reached the limit.
func (s *site) awaitLimit(name string) {
	s.exec("UPDATE shop_stored_throttles SET limit_name = '', limited_at = 0")
	s.awaitRows(1, "shop_stored_throttles WHERE limit_name = '"+name+"'")
}

func TestB18_RunningHoldsAcrossReplicas(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		handler, release := s.holding()
		s.accept(envelopes("a", "", "a", 9), envelopes("b", "", "b", 9))

		for range 3 {
			s.replica(router.Config{}, router.Leased, throttle.Config{Total: throttle.Rule{Running: 5}, PerTenant: each(throttle.Rule{Running: 2}), Workers: 2}, handler)
		}

		s.awaitStarts(4)
		s.awaitLimit("tenant_running")
		require.ElementsMatch(t, []string{"a0", "a1", "b0", "b1"}, s.started())

		s.accept(envelopes("c", "", "c", 9))
		s.awaitLimit("running")
		require.Equal(t, 5, s.count("shop_stored WHERE attempt > 0"))

		release()
		require.Len(t, s.awaitStarts(27), 27)
	})
}

func TestB18_TransactionKeepsItsSlotBeyondItsLease(t *testing.T) {
	for now, d := range map[string]dialect.Dialect{"now()": dialect.Postgres, "UNIX_TIMESTAMP(NOW(6)) * 1000000": dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			s := newSite(t, d)
			handler, release := s.holding()
			s.accept(envelopes("a", "", "a", 2))
			s.replica(router.Config{Accepted: inboxstore.SubscriberConfig{Lease: 300 * time.Millisecond}}, router.Transactional, oneAtATime, handler)
			s.awaitStarts(1)
			s.awaitRows(1, "shop_stored WHERE lease_until < "+now)

			s.awaitLimit("running")
			require.Len(t, s.started(), 1)

			release()
			require.ElementsMatch(t, []string{"a0", "a1"}, s.awaitStarts(2))
		})
	}
}

func TestB18_ExpiredLeasesWaitForTheLimitsAgain(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		s.accept(envelopes("a", "k", "a", 5), envelopes("b", "", "b", 5))
		s.exec("UPDATE shop_stored SET state = 'leased', attempt = 2, lease_token = 'lost', lease_owner = 'crashed (claimed)', lease_until = due_at")
		s.replica(router.Config{}, router.Leased, throttle.Config{Total: throttle.Rule{Running: 1, Starts: 1, Per: time.Hour, Burst: 3}}, s.record)
		s.awaitLimit("rate")
		require.Equal(t, []string{"a0", "b0", "a1"}, s.awaitStarts(3))
		require.Equal(t, 7, s.count("shop_stored WHERE state = 'accepted'"))
	})
}

func TestB18_FrozenClaimDoesNotBlockPostgres(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	s := newSite(t, dialect.Postgres)
	frozen := make(chan struct{})
	freeze := sync.OnceFunc(func() { close(frozen); <-t.Context().Done() })
	s.accept(envelopes("a", "", "a", 1))
	s.replica(router.Config{}, router.Leased, throttle.Config{PerTenant: func(string) throttle.Rule { freeze(); return throttle.Rule{} }}, s.record)
	<-frozen

	s.replica(router.Config{}, router.Leased, oneAtATime, s.record)
	require.Equal(t, []string{"a0"}, s.awaitStarts(1))
}

// postpone stores a failed broker message in the retry queue.
func (s *site) postpone(id, key string, backoff time.Duration) {
	failed := delivery.Postponed{Key: inbox.Key{Consumer: consumer, MessageID: id}, UUID: id, Error: "down", OrderingKey: key}
	_, _, err := inboxtest.Protocol(s.inbox).Postpone(s.t.Context(), failed, func(int) time.Duration { return backoff })
	require.NoError(s.t, err)
}

func TestB18_RetryBlocksItsKeyAndHoldsASlot(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		h := s.harness(oneAtATime, s.record)
		s.postpone("old", "k", time.Hour)
		s.accept(envelopes("", "k", "blocked", 1), envelopes("", "other", "free", 1))
		require.NoError(t, h.Advance(0))
		require.Equal(t, []string{"free0"}, s.started(), "a retry blocks its key during its backoff")

		s.exec("UPDATE shop_stored SET state = 'leased', lease_token = 'r', lease_owner = 'other', lease_until = due_at WHERE message_id = 'old'")
		s.accept(envelopes("", "", "new", 1))
		require.NoError(t, h.Advance(0))
		require.Equal(t, []string{"free0"}, s.started(), "a running retry holds the only slot")
	})
}

func TestB18_RetryQueueSharesTheSlots(t *testing.T) {
	t.Parallel()

	s := newSite(t, dialect.SQLite)
	s.accept(envelopes("a", "", "new", 100))

	for _, e := range envelopes("", "", "old", 100) {
		s.postpone(e.Message.UUID, "", time.Millisecond)
	}

	s.replica(router.Config{}, router.Leased, oneAtATime, func(msg *message.Message) error {
		time.Sleep(10 * time.Millisecond)
		return s.record(msg)
	})

	s.await("the starts of old5 and new5", func() bool {
		return slices.Contains(s.started(), "old5") && slices.Contains(s.started(), "new5")
	})
	require.Less(t, len(s.started()), 100)
}

func TestB18_NoClaimsPileUpBehindAFullPool(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	s := newSite(t, dialect.Postgres)
	s.db.SetMaxOpenConns(3)
	handler, release := s.holding()
	s.accept(envelopes("a", "", "a", 16))
	s.replica(router.Config{}, router.Transactional, throttle.Config{Total: throttle.Rule{Starts: 8, Burst: 1}}, handler)
	s.awaitStarts(2)

	time.Sleep(1500 * time.Millisecond) // the rate allows 12 more claims
	require.Less(t, s.count("shop_stored WHERE attempt > 0"), 10)

	release()
	s.awaitStarts(16)
}
