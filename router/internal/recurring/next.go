package recurring

import (
	"slices"
	"time"
)

// This file computes ticks, the times at which a cron expression fires. An expression matches wall-clock times,
// which a change to or from daylight saving time can skip or repeat.

// horizonYears limits the search for a tick. February 29 can take 40 years to return to a weekday.
const horizonYears = 41

// Next returns the first tick after the given time, in UTC. It returns the zero time if there is
// none.
//
// As in Vixie cron, an expression whose minute or hour starts with "*" fires whenever the clock
// shows a matching time. For any other expression, the times that a clock change skips fire once at
// the change, and repeated times fire only the first time.
func (c *Cron) Next(after time.Time) time.Time {
	fixedTime := !c.startsWithWildcard(minute) && !c.startsWithWildcard(hour)
	limit := after.AddDate(horizonYears, 0, 0)

	// Each iteration searches one period with a constant UTC offset. Wall-clock times are
	// represented as UTC times.
	t := after.UTC().Truncate(time.Second).Add(time.Second)
	for t.Before(limit) {
		start, end := t.In(c.location).ZoneBounds()
		if end.IsZero() {
			end = limit
		} else if !end.After(t) {
			// ZoneBounds can end a period one day early in a leap year. Continue by the hour, so that t advances.
			end = t.Add(time.Hour)
		}

		offset := c.utcOffset(t)
		from := t.Add(offset)

		// An expression with a fixed time must fire exactly once across a clock change. reached is the wall-clock
		// time at which the previous period ended, and the search continues there in two cases:
		//
		// If the clock has just jumped from 02:00 to 03:00, t is the period's start. Searching from 02:00 finds a
		// skipped 02:30, which then fires at t.
		//
		// If the clock was set back from 03:00 to 02:00, reached is later than from. Searching from 03:00 keeps 02:30
		// from firing again.
		if fixedTime && !start.IsZero() {
			previousOffset := c.utcOffset(start.Add(-time.Second))
			reached := start.UTC().Add(previousOffset)
			if t.Equal(start) || reached.After(from) {
				from = reached
			}
		}

		if wall, found := c.nextWallTime(from, end.UTC().Add(offset)); found {
			return latest(t, wall.Add(-offset)) // a time that the clock change has skipped fires at t
		}

		t = end.UTC()
	}

	return time.Time{}
}

// firesAt reports whether t is a tick.
func (c *Cron) firesAt(t time.Time) bool {
	return c.Next(t.Add(-time.Second)).Equal(t)
}

func (c *Cron) utcOffset(t time.Time) time.Duration {
	_, seconds := t.In(c.location).Zone()
	return time.Duration(seconds) * time.Second
}

// nextWallTime returns the first matching wall-clock time in [from, until).
func (c *Cron) nextWallTime(from, until time.Time) (wall time.Time, found bool) {
	// matchingValues holds a bit set for each field, in which bit n is set if the value n matches.
	has := func(field, value int) bool { return c.matchingValues[field]&(1<<value) != 0 }
	var dayEnd time.Time // the end of the last checked day; matchesDay is costly, so it runs once per day

	// Each case skips to the start of the next month, day, hour, minute or second.
	for t := from; t.Before(until); {
		switch {
		case !has(month, int(t.Month())):
			t = time.Date(t.Year(), t.Month()+1, 1, 0, 0, 0, 0, time.UTC)
		case !t.Before(dayEnd):
			dayEnd = time.Date(t.Year(), t.Month(), t.Day()+1, 0, 0, 0, 0, time.UTC)
			if !c.matchesDay(t) {
				t = dayEnd
			}
		case !has(hour, t.Hour()):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !has(minute, t.Minute()):
			t = t.Truncate(time.Minute).Add(time.Minute)
		case !has(second, t.Second()):
			t = t.Add(time.Second)
		default:
			return t, true
		}
	}

	return time.Time{}, false
}

// matchesDay applies cron's rule that one of the day fields suffices if neither starts with "*".
func (c *Cron) matchesDay(t time.Time) bool {
	dayMatches := c.hasAnyTerm(day, dayTerms(t)...)
	weekdayMatches := c.hasAnyTerm(weekday, weekdayTerms(t)...)

	if c.startsWithWildcard(day) || c.startsWithWildcard(weekday) {
		return dayMatches && weekdayMatches
	}
	return dayMatches || weekdayMatches
}

// lastTicks returns the latest n ticks in the interval (after, until], oldest first. Next can only search forward, so
// lastTicks searches windows that grow backward from the end. After a long outage of a frequent schedule, it thus need
// not compute every missed tick.
func (c *Cron) lastTicks(n int, after, until time.Time) (ticks []time.Time) {
	const maxWindow = 365 * 24 * time.Hour

	window := time.Minute
	for len(ticks) < n && until.After(after) {
		from := latest(after, until.Add(-window))
		var found []time.Time
		for t := c.Next(from); !t.IsZero() && !t.After(until); t = c.Next(t) {
			found = append(found, t)
		}

		ticks = slices.Concat(found, ticks)
		until = from
		window = min(2*window, maxWindow)
	}

	return ticks[max(0, len(ticks)-n):]
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
