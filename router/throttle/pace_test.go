package throttle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

func TestPace(t *testing.T) {
	const ms = time.Millisecond
	exhausted := usage{rule: Rule{Starts: 20}, usedTokens: 3}
	for name, c := range map[string]struct {
		prepare          func(*tenantSearch, *tenant)
		earliest, latest time.Duration
		onFinish         bool
	}{
		"total rate":  {func(s *tenantSearch, _ *tenant) { s.totalUsage = exhausted }, 50 * ms, 50 * ms, false},
		"tenant rate": {func(_ *tenantSearch, a *tenant) { a.usage = usage{rule: Rule{Starts: 1, Burst: 1}, usedTokens: 1} }, accumulationTime, time.Second, false},
		"slow rate": {func(s *tenantSearch, _ *tenant) {
			s.totalUsage = usage{rule: Rule{Starts: 1, Per: time.Hour}, usedTokens: 1}
		}, maxWait, maxWait, false},
		"running": {func(s *tenantSearch, _ *tenant) { s.totalUsage = usage{rule: Rule{Running: 1}, running: 1} }, accumulationTime, takeoverTime, true},
		"another replica has free workers": {func(s *tenantSearch, _ *tenant) {
			s.totalUsage = exhausted
			s.row = consumerRow{lastStartAt: 1, spareWorkers: 10}
		}, 550 * ms, 550 * ms, false},
		"another replica is full": {func(s *tenantSearch, _ *tenant) {
			s.totalUsage = exhausted
			s.row.lastStartAt = 1
		}, 50 * ms, 50 * ms, false},
		"more tenants": {func(s *tenantSearch, _ *tenant) { s.isPartial = true }, accumulationTime, accumulationTime, false},
		"cycle without a start": {func(s *tenantSearch, _ *tenant) {
			s.isPartial = true
			s.passedLastTenant = true
		}, accumulationTime, takeoverTime, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := &tenantSearch{gatedClaim: &gatedClaim{gate: &gate{}, request: storage.GateClaim{FreeWorkers: 16}, tenants: map[string]*tenant{"a": {mayStart: true}}}}
			c.prepare(s, s.tenants["a"])
			o := outcomeOf(s)
			now := time.Now()
			require.Equal(t, storage.ClaimTiming{Earliest: now.Add(c.earliest), Latest: now.Add(c.latest), OnFinish: c.onFinish}, o.pace(now, now))
		})
	}
}
