//go:build extended

package throttle

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestB18_RateIsSpreadAndTenantsTakeTurns(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		h := s.harness(throttle.Config{Total: throttle.Rule{Starts: 3, Per: time.Minute, Burst: 2}}, s.record)
		s.accept(envelopes("a", "", "a", 30), envelopes("Ä", "k", "b", 2), envelopes("", "", "c", 2))
		require.NoError(t, h.Advance(19*time.Second))
		require.Equal(t, []string{"a0", "b0"}, s.started())
		require.NoError(t, h.Advance(101*time.Second))
		require.Equal(t, []string{"a0", "b0", "c0", "a1", "b1", "c1", "a2", "a3"}, s.started())
		require.Equal(t, 26, s.count("shop_stored WHERE state = 'accepted' AND attempt = 0"))
		require.Equal(t, 1, s.count("shop_stored_throttles WHERE limit_name = 'rate'"))
	})
}

func TestB18_TenantRateSavesOnlyItsBurst(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		h := s.harness(throttle.Config{PerTenant: each(throttle.Rule{Starts: 1, Per: time.Hour, Burst: 2})}, s.record)
		s.accept(envelopes("ä", "", "first", 1))
		require.NoError(t, h.Advance(24*time.Hour))
		s.accept(envelopes("ä", "", "a", 5), envelopes("Ä", "", "b", 5))
		require.NoError(t, h.Advance(time.Hour))
		require.ElementsMatch(t, []string{"first0", "a0", "a1", "a2", "b0", "b1", "b2"}, s.started())
	})
}

func TestB18_ChangedRuleAppliesImmediately(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	rule := throttle.Rule{Starts: 1, Per: time.Hour, Burst: 5}
	h := s.harness(throttle.Config{PerTenant: func(string) throttle.Rule { return rule }}, s.record)
	s.accept(envelopes("a", "", "a", 20))
	require.NoError(t, h.Advance(0))
	rule = throttle.Rule{Starts: 1, Burst: 1}
	require.NoError(t, h.Advance(3*time.Second))
	require.Len(t, s.started(), 8)
}

func TestB18_RatesSurviveAClockThatGoesBack(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	rule := throttle.Rule{Starts: 1, Burst: 1}
	h := s.harness(throttle.Config{Total: rule, PerTenant: each(rule)}, s.record)
	s.accept(envelopes("a", "", "a", 9))
	require.NoError(t, h.Advance(0))
	s.exec("UPDATE shop_stored_throttles SET started_at = started_at + 3600000000; UPDATE shop_stored_rates SET started_at = started_at + 3600000000")
	require.NoError(t, h.Advance(2*time.Second))
	require.Len(t, s.started(), 3)
}

func TestB18_RetriesCountAndAreNeverImmediate(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		h := s.harness(throttle.Config{Total: throttle.Rule{Starts: 1, Per: time.Hour}}, func(msg *message.Message) error {
			return cmp.Or(s.record(msg), fixture.ErrPlanned)
		})
		s.accept(envelopes("a", "k", "a", 2))
		require.ErrorIs(t, h.Advance(2*time.Hour), fixture.ErrPlanned)
		require.Equal(t, []string{"a0", "a0", "a0"}, s.started())
	})
}

func TestB18_BrokerMessagesFromBeforeTheThrottleAreLimited(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		h := s.harness(throttle.Config{Total: throttle.Rule{Starts: 1, Per: time.Hour}}, s.record)
		for _, id := range []string{"old0", "old1"} {
			_, _, err := inboxtest.Protocol(s.inbox).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: consumer, MessageID: id}, UUID: id, Topic: "orders", Error: "down", OrderingKey: "k"},
				func(int) time.Duration { return time.Millisecond })
			require.NoError(t, err)
		}

		s.accept(envelopes("", "k", "new", 2))
		require.NoError(t, h.Advance(150*time.Minute))
		require.Equal(t, []string{"old0", "old1", "new0"}, s.started())
	})
}

func TestB18_BrokenRuleStopsOnlyItsTenant(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	broken := true
	h := s.harness(throttle.Config{PerTenant: func(tenant string) throttle.Rule {
		switch {
		case broken && tenant == "a":
			panic("no plan")
		case broken && tenant == "b":
			return throttle.Rule{Running: -1}
		}
		return throttle.Rule{}
	}}, s.record)

	s.accept(envelopes("a", "", "a", 1), envelopes("b", "", "b", 1), envelopes("c", "", "c", 2))
	require.NoError(t, h.Advance(0))
	require.Equal(t, []string{"c0", "c1"}, s.started())
	require.True(t, s.log.Has("error", "throttle_tenant_rule_failed", "panic: no plan"), s.log)
	require.True(t, s.log.Has("error", "throttle_tenant_rule_failed", "Running is -1"), s.log)

	broken = false
	require.NoError(t, h.Advance(0))
	require.Len(t, s.started(), 4)
}

func TestB18_RefilledRatesArePurged(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		s.exec("INSERT INTO shop_stored_rates VALUES ('charge', 'old', 1, 1, 2), ('charge', 'new', 1, 1, 9000000000000000), ('other', 'old', 1, 1, 2), ('other', 'new', 1, 1, 2)")
		s.replica(router.Config{}, router.Leased, throttle.Config{}, s.record)
		s.awaitRows(0, "shop_stored_rates WHERE consumer = 'charge' AND tenant_id = 'old'")
		require.Equal(t, 3, s.count("shop_stored_rates"))
	})
}

func TestB18_MetricCountsReachedLimits(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	reader := sdk.NewManualReader()
	h := routertest.New(t, router.Config{MeterProvider: sdk.NewMeterProvider(sdk.WithReader(reader))})
	s.inbox = h.Inbox
	h.Router.AddConsumerHandler(consumer, consumer, s.subscriber(h.Inbox, throttle.Config{PerTenant: each(throttle.Rule{Starts: 1})}), s.record)

	reached := func() (series []string) {
		require.NoError(t, h.Advance(0))
		var data metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(t.Context(), &data))
		all := data.ScopeMetrics[0].Metrics

		counter := all[slices.IndexFunc(all, func(m metricdata.Metrics) bool { return m.Name == "watermill_inbox.stored.throttled" })]
		for _, point := range counter.Data.(metricdata.Sum[int64]).DataPoints {
			if point.Value > 0 {
				series = append(series, point.Attributes.Encoded(attribute.DefaultEncoder()))
			}
		}

		return series
	}

	s.accept(envelopes("a", "", "a", 1))
	require.Empty(t, reached())

	s.accept(envelopes("a", "", "b", 1))
	require.Equal(t, []string{"consumer=charge,limit=tenant_rate"}, reached())
}

func TestB18_SmallerBurstDoesNotRefillALargerBurst(t *testing.T) {
	for name, limits := range map[string]func(throttle.Rule) throttle.Config{
		"total":  func(r throttle.Rule) throttle.Config { return throttle.Config{Total: r} },
		"tenant": func(r throttle.Rule) throttle.Config { return throttle.Config{PerTenant: each(r)} },
	} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				replica := func(burst int) *routertest.Harness {
					s.inbox = s.newInbox()
					return s.harness(limits(throttle.Rule{Starts: 1, Per: time.Hour, Burst: burst}), s.record)
				}

				bursty := replica(6)
				smooth := replica(0)

				elapse := func(d time.Duration) {
					s.exec(fmt.Sprintf("UPDATE shop_stored_throttles SET started_at = started_at - %d", d.Microseconds()))
					s.exec(fmt.Sprintf("UPDATE shop_stored_rates SET started_at = started_at - %[1]d, expires_at = expires_at - %[1]d", d.Microseconds()))
				}

				s.accept(envelopes("a", "", "a", 20))
				require.NoError(t, bursty.Advance(0))
				elapse(61 * time.Minute)
				require.NoError(t, smooth.Advance(0))
				require.Len(t, s.started(), 6+1)
				require.Zero(t, s.count(fmt.Sprintf("shop_stored_rates WHERE expires_at - started_at < %d", (5*time.Hour).Microseconds())), "a purge would refill the burst")

				elapse(150 * time.Minute)
				require.NoError(t, bursty.Advance(0))
				require.Len(t, s.started(), 6+3)
			})
		})
	}
}
