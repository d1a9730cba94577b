package throttle

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

var oneAtATime = throttle.Config{Total: throttle.Rule{Running: 1}}

func TestB18_EveryTenantHasATurnBeforeAnyHasTwo(t *testing.T) {
	testutil.Extended(t)

	onEachDatabase(t, func(t *testing.T, s *site) {
		const tenants = 150 // more than a claim lists
		var all []inboxstore.Envelope
		for i := range tenants {
			all = append(all, envelopes(fixture.ID(i), "", fixture.ID(i)+"/", 3)...)
		}

		s.accept(all)
		for range 2 {
			s.replica(router.Config{}, router.Leased, oneAtATime, s.record)
		}

		for n, id := range s.awaitStarts(tenants + 10)[:tenants+10] {
			require.Equal(t, fmt.Sprintf("%s/%d", fixture.ID(n%tenants), n/tenants), id)
		}
	})
}

func TestB18_TenantsThatCannotStartHideNoOther(t *testing.T) {
	testutil.Extended(t)

	for name, c := range map[string]struct{ tenants, due int }{"scheduled": {400, 0}, "blocked": {400, 1}, "long blocked": {40, 20}} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				s.accept(envelopes("z", "", "z", 20), envelopes(fixture.ID(c.tenants/2)+"x", "k", "m", 20))
				var all []inboxstore.Envelope
				for i := range c.tenants {
					all = append(all, blocked(fixture.ID(i), fixture.ID(i), c.due)...)
				}

				s.accept(all)
				s.replica(router.Config{}, router.Leased, oneAtATime, s.record)
				require.Subset(t, s.awaitStarts(40)[:10], []string{"z0", "m0"})
				require.Equal(t, len(all), s.count("shop_stored WHERE attempt = 0"))
			})
		})
	}
}

// The tenants x and y come after more tenants than a claim lists.
func TestB18_SearchUsesTheNewestMessages(t *testing.T) {
	for name, c := range map[string]struct {
		due  int
		want []string
	}{
		"few due messages start in turn":   {0, []string{"x0", "y0"}},
		"blocked tenants take no shortcut": {1, []string{"y0", "x0"}},
	} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				var older, newer []inboxstore.Envelope
				for i := range 130 {
					older = append(older, blocked(fixture.ID(i), fixture.ID(i), c.due)...)
				}

				for i := range 10 {
					newer = append(newer, blocked("z"+fixture.ID(i), "z"+fixture.ID(i), 1)...)
				}

				s.accept(older, envelopes("x", "", "x", 1), envelopes("y", "", "y", 1), newer)
				s.replica(router.Config{}, router.Leased, oneAtATime, s.record)
				require.Equal(t, c.want, s.awaitStarts(2))
			})
		})
	}
}

func TestB18_BlockedKeysHideNoOtherMessage(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		all := blocked("a", "hot", 500)
		for i := range 150 {
			all = append(all, blocked("a", fixture.ID(i), 1)...)
		}
		s.accept(all, envelopes("a", "z", "z", 2), envelopes("a", "", "keyless", 1), envelopes("a", "a", "a", 2))
		s.replica(router.Config{}, router.Leased, oneAtATime, s.record)
		require.ElementsMatch(t, []string{"z0", "z1", "keyless0", "a0", "a1"}, s.awaitStarts(5))
	})
}

func TestB18_OldestMessageGoesFirstWhateverItsKey(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		// The first tenant has only blocked and scheduled messages, which must not use up the claim.
		waiting := blocked("0", "k", 1)
		for i := range 20 {
			waiting = append(waiting, blocked("0", fixture.ID(i), 0)...)
		}
		s.accept(waiting, envelopes("a", "z", "z", 2), envelopes("a", "", "keyless", 1), envelopes("a", "b", "b", 1))
		s.replica(router.Config{}, router.Transactional, oneAtATime, s.record)
		require.Equal(t, []string{"z0", "z1", "keyless0", "b0"}, s.awaitStarts(4))
	})
}

func TestB18_LockedMessageUsesNoStart(t *testing.T) {
	for _, d := range []dialect.Dialect{dialect.Postgres, dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			s := newSite(t, d)
			results, err := s.inbox.AcceptOwn(t.Context(), envelopes("a", "", "a", 3)...)
			require.NoError(t, err)
			tx, err := s.db.Begin()
			require.NoError(t, err)
			defer func() { require.NoError(t, tx.Rollback()) }()

			_, err = tx.Exec(fmt.Sprintf("UPDATE shop_stored SET topic = 'locked' WHERE seq = %d", results[0].Seq))
			require.NoError(t, err)
			s.replica(router.Config{}, router.Leased, throttle.Config{Total: throttle.Rule{Starts: 1, Per: time.Hour}}, s.record)
			require.Equal(t, []string{"a1"}, s.awaitStarts(1))
		})
	}
}

func TestB18_DueTimeAsText(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	s.accept(envelopes("a", "", "a", 1), envelopes("b", "k", "b", 1))
	s.exec("UPDATE shop_stored SET due_at = datetime('now')")
	s.replica(router.Config{}, router.Leased, oneAtATime, s.record)
	require.Equal(t, []string{"a0", "b0"}, s.awaitStarts(2))
}

func TestB18_ActiveKeyDoesNotWaitForBlockedKeys(t *testing.T) {
	t.Parallel()

	s := newSite(t, dialect.SQLite)
	var all []inboxstore.Envelope
	for i := range 1000 { // 16 pages
		all = append(all, blocked("a", fixture.ID(i), 1)...)
	}

	s.accept(all, envelopes("a", "z", "z", 20))
	var claims atomic.Int64
	s.replica(router.Config{}, router.Transactional, throttle.Config{PerTenant: func(string) throttle.Rule {
		if len(s.started()) < 20 {
			claims.Add(1)
		}
		return throttle.Rule{Running: 1}
	}}, s.record)

	s.awaitStarts(20)
	require.Less(t, claims.Load(), int64(20*16/2))
}

func TestB18_SearchContinuesWhileTheLimitIsReached(t *testing.T) {
	t.Parallel()

	s := newSite(t, dialect.SQLite)
	var scheduled []inboxstore.Envelope
	for i := range 600 {
		scheduled = append(scheduled, blocked(fixture.ID(i), fixture.ID(i), 0)...)
	}

	// The search must also pass the running tenant, which is at its own limit.
	s.accept(scheduled, envelopes("z", "", "z", 1), envelopes(fixture.ID(300), "", "a", 200))
	handler, release := s.holding()
	s.replica(router.Config{}, router.Leased, throttle.Config{Total: oneAtATime.Total, PerTenant: each(oneAtATime.Total)}, handler)

	// A later search may move the position again, so the checks are frequent.
	testutil.EventuallyEqual(t, "the search to reach the last scheduled tenant", 1, func() int {
		return s.count("shop_stored_throttles WHERE last_tenant = '" + fixture.ID(599) + "'")
	}, testutil.Every(5*time.Millisecond), testutil.Showing(s.log.String))

	release()
	require.Equal(t, []string{"a0", "z0"}, s.awaitStarts(2)[:2])
}
