package console

import (
	"context"
	"slices"
	"time"
)

// Each tab above a list shows the number of its messages. The counts come from the sampler's cache, which the
// overview also uses. They are less important than the list, so the page waits only briefly for them.

// countsWait is how long after the start of its request a list still waits for the tab counts.
const countsWait = 100 * time.Millisecond

// tabCounts returns the counts for the tabs of b, by state. It omits the counts that are not cached
// by the deadline. It returns none if f has a filter other than the consumer, because the sampler
// counts only by consumer. The Processed and Published tabs have no count.
func (c *console) tabCounts(ctx context.Context, b *box, f filter, deadline time.Time) map[string]limitedCount {
	consumer := f.Consumer
	f.Consumer = ""
	if f.HasConditions() {
		return nil
	}

	// A refresh that misses the deadline continues in the background, and this page uses older counts.
	select {
	case err := <-runInBackground(func() error { return c.refreshCounts(ctx) }):
		if err != nil { // the overview reports it
			return nil
		}
	case <-time.After(time.Until(deadline)):
	}

	known, _ := c.sampler.cached()
	expiry := 2 * c.pace.tabFailures // older counts are not shown
	if time.Since(known.at) > expiry {
		return nil
	}

	// If the consumer has no counts, add an empty entry. withFailures then marks its dead and retrying
	// counts as lower bounds if the failure groups have reached their limit.
	all := known.counts
	if !slices.ContainsFunc(all, func(s messageCounts) bool { return s.Consumer == consumer }) {
		all = append(slices.Clip(all), messageCounts{Consumer: consumer})
	}

	var sum messageCounts
	for _, s := range withFailures(all, known.failures, true) {
		if c.countsBelongTo(s, b, consumer) {
			sum.Pending = sum.Pending.plus(s.Pending)
			sum.Scheduled = sum.Scheduled.plus(s.Scheduled)
			sum.Running = sum.Running.plus(s.Running)
			sum.Dead = sum.Dead.plus(s.Dead)
			sum.Retrying = sum.Retrying.plus(s.Retrying)
		}
	}

	counts := map[string]limitedCount{"pending": sum.Pending, "scheduled": sum.Scheduled, "running": sum.Running}
	if time.Since(known.groupedAt) <= expiry {
		counts["dead"] = sum.Dead
		counts["retrying"] = sum.Retrying
	}

	return counts
}

// refreshCounts updates the sampler's counts and failure groups, if they are too old for the tabs. It ignores the
// cancellation of ctx, so that a count that is too slow for this page is ready for the next. A page can therefore
// show counts that are twice as old as their cache time. Config.Timeout limits the refresh.
func (c *console) refreshCounts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.Timeout)
	defer cancel()

	known, err := c.sampler.current(ctx, c.pace.tabCounts)
	if err != nil {
		return err
	}
	if time.Since(known.groupedAt) < c.pace.tabFailures {
		return nil
	}

	_, err = c.sampler.currentFailures(ctx, c.pace.failures)
	return err
}

// countsBelongTo reports whether s counts messages of b and of consumer. An empty consumer selects
// all of them.
func (c *console) countsBelongTo(s messageCounts, b *box, consumer string) bool {
	ofOutbox := s.Consumer == ""
	sameBox := ofOutbox == (b == c.out)

	return sameBox && (consumer == "" || consumer == s.Consumer)
}

// reconciled corrects a cached count with the first page of its list, so that the two never
// contradict each other. whole reports that the page has every message of the list.
func (n limitedCount) reconciled(rows int, whole bool) limitedCount {
	if whole || n.N < int64(rows) {
		return limitedCount{N: int64(rows), More: !whole}
	}
	return n
}
