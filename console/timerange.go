package console

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
)

// timeRange is the resolved From and To of a filter. Both bounds are inclusive, and a zero bound is
// open.
//
// It applies to the time at which a message became dead, processed or published, to the last
// failure of a retrying message, and otherwise to the due time.
//
// The lists, the Failures page and bulk actions take it from the URL parameters "from" and "to".
// Pages and the audit log show it as absolute times in UTC. From must not be later than To.
type timeRange struct {
	from, to time.Time
	now      time.Time // the time that ages such as "90m" are relative to
}

// parseTimeRange parses the parameters "from" and "to". Either may be empty.
func parseTimeRange(from, to string, now time.Time) (s timeRange, err error) {
	const maxQuotedTime = 48 // the most bytes of an invalid value that the error quotes

	s.now = now.UTC().Truncate(time.Microsecond)
	s.from, err = parseBound(from, s.now, timeutil.ParseStart)
	if err != nil {
		return s, fmt.Errorf(`invalid "From" value %q: %w`, inbox.Clean(from, maxQuotedTime), err)
	}

	s.to, err = parseBound(to, s.now, timeutil.ParseEnd)
	if err != nil {
		return s, fmt.Errorf(`invalid "To" value %q: %w`, inbox.Clean(to, maxQuotedTime), err)
	}

	if !s.to.IsZero() && s.from.After(s.to) {
		return s, fmt.Errorf(`"From" (%s) is later than "To" (%s); swap the values, or enter an earlier "From"`,
			formatUTC(s.from), formatUTC(s.to))
	}

	return s, nil
}

// parseBound parses one bound of a range with parse. It returns zero for blank text, which leaves the bound open.
func parseBound(text string, now time.Time, parse func(string) (timeutil.Time, error)) (time.Time, error) {
	if strings.TrimSpace(text) == "" {
		return time.Time{}, nil
	}

	bound, err := parse(text)
	if err != nil {
		return time.Time{}, err
	}

	return bound.Resolve(now), nil
}

// isSet reports whether the range has a start, an end or both.
func (s timeRange) isSet() bool { return !s.from.IsZero() || !s.to.IsZero() }

// String describes the range, as in "from 2026-01-31 14:30:00.000 UTC". It is empty if both bounds
// are open.
func (s timeRange) String() string {
	switch {
	case !s.isSet():
		return ""
	case s.to.IsZero():
		return "from " + formatUTC(s.from) + " onward"
	case s.from.IsZero():
		return "up to " + formatUTC(s.to)
	}

	return "from " + formatUTC(s.from) + " to " + formatUTC(s.to)
}

// startsAfter reports whether at is earlier than the range. It is false if the range has no start.
func (s timeRange) startsAfter(at time.Time) bool { return !s.from.IsZero() && at.Before(s.from) }

// endsBefore reports whether at is later than the range. It is false if the range has no end.
func (s timeRange) endsBefore(at time.Time) bool { return !s.to.IsZero() && at.After(s.to) }

// descendingStart returns the initial cursor time of a list that starts with the latest time. The list's
// statement returns only rows before the cursor, but To is inclusive, so the cursor is a microsecond after To.
func (s timeRange) descendingStart() time.Time {
	if s.to.IsZero() || s.to.After(endOfTime) {
		return endOfTime
	}
	return s.to.Add(time.Microsecond)
}

// limitAscending restricts the result of one scan, which starts with the earliest time, to the range. It removes the
// other rows in place, and passes err through. Once the scan has passed To, it returns the zero cursor, which ends
// the list. The statements therefore need no argument for To.
func (s timeRange) limitAscending(found []row, end cursor, err error) ([]row, cursor, error) {
	if s.endsBefore(end.at) {
		end = cursor{}
	}
	return s.within(found), end, err
}

// limitDescending is like limitAscending, for a list that starts with the latest time. It ends the list once the scan
// has passed From.
func (s timeRange) limitDescending(found []row, end cursor, err error) ([]row, cursor, error) {
	if s.startsAfter(end.at) {
		end = cursor{}
	}
	return s.within(found), end, err
}

// within returns the rows whose time At is in the range. It removes the others in place.
func (s timeRange) within(rows []row) []row {
	return slices.DeleteFunc(rows, func(r row) bool { return s.startsAfter(r.At) || s.endsBefore(r.At) })
}

// dueTimes converts a range of failure times to a range of due times, for retrying messages that
// have no failure record. As in the stores' FailureGroups, such a message counts as having failed
// at its due time, or now if that is earlier. ok is false if no message can match.
func (s timeRange) dueTimes() (due timeRange, ok bool) {
	// A message that is due in the future counts as having failed now. Unless the range ends before now, all such
	// messages satisfy To, so that bound is removed. No message fails later than now, so a range that starts after
	// now matches none.
	if !s.endsBefore(s.now) {
		s.to = time.Time{}
	}
	return s, !s.startsAfter(s.now)
}
