package console

import (
	"context"
	"slices"
	"time"
)

// Each tab above a list shows the number of its messages. The counts come from the sampler's cache, which the
// overview also uses. They are less important than the list, so the page waits only briefly for them.

// tabCountsWait is how long after the start of its request a list still waits for the tab counts.
const tabCountsWait = 100 * time.Millisecond

// tabCounts returns the counts for the tabs of b, by state. It starts a refresh of the sampler's cache, waits for it
// until the deadline, and then uses what is cached. The Processed and Published tabs have no count.
//
// It returns nil if f has a filter other than the consumer, because the sampler counts only by consumer. It also
// returns nil if the refresh fails, or if the cached counts are too old.
func (c *console) tabCounts(ctx context.Context, b *box, f filter, deadline time.Time) map[string]limitedCount {
	consumer := f.Consumer
	f.Consumer = ""
	if f.HasConditions() {
		return nil
	}

	// A refresh that misses the deadline continues in the background, and this page uses older counts.
	select {
	case err := <-runInBackground(func() error { return c.refreshTabCounts(ctx) }):
		if err != nil { // the list is useful without counts; the overview reports errors of the same queries
			return nil
		}
	case <-time.After(time.Until(deadline)):
	}

	cached, _ := c.sampler.snapshot()

	// tabFailuresTTL is the longer of the two cache times for tabs. Twice that time lets a page show expired counts
	// while their refresh is still running. Older counts are not shown.
	expiry := 2 * c.intervals.tabFailuresTTL
	if time.Since(cached.countsReadAt) > expiry {
		return nil
	}

	// If the consumer has no counts, add an empty entry. withFailureCounts then marks its dead and retrying
	// counts as lower bounds if the failure groups have reached their limit.
	all := cached.counts
	if !slices.ContainsFunc(all, func(s messageCounts) bool { return s.Consumer == consumer }) {
		all = append(slices.Clip(all), messageCounts{Consumer: consumer})
	}

	const failuresKnown = true // their age is checked below
	var sum messageCounts
	for _, s := range withFailureCounts(all, cached.failures, failuresKnown) {
		if c.countsBelongTo(s, b, consumer) {
			sum.Pending = sum.Pending.plus(s.Pending)
			sum.Scheduled = sum.Scheduled.plus(s.Scheduled)
			sum.Running = sum.Running.plus(s.Running)
			sum.Dead = sum.Dead.plus(s.Dead)
			sum.Retrying = sum.Retrying.plus(s.Retrying)
		}
	}

	counts := map[string]limitedCount{"pending": sum.Pending, "scheduled": sum.Scheduled, "running": sum.Running}

	// The dead and retrying counts come from the failure groups, which are read separately and so have their own age.
	if time.Since(cached.failuresReadAt) <= expiry {
		counts["dead"] = sum.Dead
		counts["retrying"] = sum.Retrying
	}

	return counts
}

// refreshTabCounts updates the sampler's counts and failure groups, if they are too old for the tabs. It also starts or
// extends the background sampling.
//
// It ignores the cancellation of ctx, so that a count that is too slow for this page is ready for the next.
// Config.Timeout limits the refresh instead.
func (c *console) refreshTabCounts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.Timeout)
	defer cancel()

	cached, err := c.sampler.sampleForRequest(ctx, c.intervals.tabCountsTTL)
	if err != nil {
		return err
	}
	if time.Since(cached.failuresReadAt) < c.intervals.tabFailuresTTL {
		return nil
	}

	// The groups were too old for the tabs. They are not read again if another request has refreshed them meanwhile.
	_, err = c.sampler.currentFailures(ctx, c.intervals.failuresTTL)
	return err
}

// countsBelongTo reports whether s counts messages of b and of consumer. An empty consumer selects all consumers. The
// outbox's counts are those without a consumer.
func (c *console) countsBelongTo(s messageCounts, b *box, consumer string) bool {
	ofOutbox := s.Consumer == ""
	sameBox := ofOutbox == (b == c.outbox)

	return sameBox && (consumer == "" || consumer == s.Consumer)
}

// correctedByPage returns the cached count n, corrected so that it does not contradict the first page of its list, on
// which the number of messages is rows. whole reports that the page has every message of the list, so rows is the exact
// count. Otherwise rows is a lower bound, which replaces n only if n is smaller.
func (n limitedCount) correctedByPage(rows int, whole bool) limitedCount {
	if whole || n.N < int64(rows) {
		return limitedCount{N: int64(rows), More: !whole}
	}
	return n
}
