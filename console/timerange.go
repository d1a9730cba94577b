package console

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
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
	s.from, _, err = parseTime(from, s.now)
	if err != nil {
		return s, fmt.Errorf(`invalid "From" value %q: %w`, inbox.Clean(from, maxQuotedTime), err)
	}

	var isDateOnly bool
	s.to, isDateOnly, err = parseTime(to, s.now)
	if err != nil {
		return s, fmt.Errorf(`invalid "To" value %q: %w`, inbox.Clean(to, maxQuotedTime), err)
	}

	if isDateOnly { // a date in To includes that whole day
		s.to = s.to.Add(24*time.Hour - time.Microsecond)
	}
	if !s.to.IsZero() && s.from.After(s.to) {
		return s, fmt.Errorf(`"From" (%s) is later than "To" (%s); swap the values, or enter an earlier "From"`,
			formatUTC(s.from), formatUTC(s.to))
	}

	return s, nil
}

var (
	// The groups are the date, hours and minutes, seconds, and the offset's sign, hours and minutes.
	// A space counts as a sign, because an unescaped "+" in a URL is decoded as a space.
	absoluteTime = regexp.MustCompile(`^([1-9]\d{3}-\d\d-\d\d)(?:[t ](\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?(?: ?([+-]| )([01]\d|2[0-3])(?::?([0-5]\d))?)?)? ?(z|utc)?$`)
	// The groups are the duration before "ago", the direction, and the duration after the direction.
	relativeTime = regexp.MustCompile(`^(?:(\d[\d.a-z]*)ago|(in|\+|-|now\+|now-)?(\d[\d.a-z]*))$`)

	// monthUnit matches a capital M as a unit, as in "3M". parseTime rejects it before it converts the text to lower
	// case, which would turn it into minutes.
	monthUnit = regexp.MustCompile(`\d ?M\b`)

	// unitNames shortens the names of units to the letters that timeutil.ParseAge accepts.
	unitNames = strings.NewReplacer(
		"days", "d", "day", "d",
		"hours", "h", "hour", "h",
		"minutes", "m", "minute", "m", "mins", "m", "min", "m",
		"seconds", "s", "second", "s",
	)
)

var errTimeFormat = errors.New("use a date such as 2026-01-31, a UTC time such as 2026-01-31 14:30, " +
	"a time with an offset such as 2026-01-31T14:30:00+02:00, an age such as 90m or 7d, or a future time such as \"in 2h\"")

// parseTime parses one bound. It returns zero for empty text. isDateOnly reports that the text is a date
// without a time. Formats whose meaning depends on the locale, such as 01/02/2026, are rejected.
//
// The accepted forms are:
//   - "2026-01-31 14:30" or "2026-01-31T14:30:15": that time in UTC, unless an offset follows
//   - "2026-01-31": the start of that day in UTC; parseTimeRange moves To to the end of the day
//   - "90m", "36h", "7d" or "2 hours ago": that long ago
//   - "now" or "in 2h": the current time, or a future time
func parseTime(text string, now time.Time) (at time.Time, isDateOnly bool, err error) {
	if monthUnit.MatchString(text) {
		return at, false, errors.New(`"M" could mean minutes or months; use "m" for minutes, or a number of days such as 30d`)
	}

	words := strings.Fields(strings.ToLower(text))
	if m := absoluteTime.FindStringSubmatch(strings.Join(words, " ")); m != nil {
		return parseAbsolute(absoluteTimeParts{
			date:          m[1],
			clock:         m[2],
			seconds:       m[3],
			offsetSign:    m[4],
			offsetHours:   m[5],
			offsetMinutes: m[6],
			utcSuffix:     m[7],
		})
	}

	text = strings.Join(words, "")
	switch text {
	case "":
		return at, false, nil
	case "now":
		return now, false, nil
	}

	m := relativeTime.FindStringSubmatch(text)
	if m == nil {
		return at, false, errTimeFormat
	}

	direction := m[2]
	duration := m[1] + m[3] // one of the two is empty
	age, err := timeutil.ParseAge(unitNames.Replace(duration))
	if err != nil {
		return at, false, errTimeFormat
	}

	// A duration is an age, and so means the past, unless its direction is "in", "+" or "now+".
	if direction == "in" || strings.HasSuffix(direction, "+") {
		age = -age
	}

	return now.Add(-age).Truncate(time.Microsecond), false, nil
}

// absoluteTimeParts holds the groups of absoluteTime. Every field but date may be empty.
type absoluteTimeParts struct {
	date, clock, seconds                   string
	offsetSign, offsetHours, offsetMinutes string
	utcSuffix                              string // "z" or "utc"
}

// parseAbsolute converts p to a time in UTC. Its results are those of parseTime.
func parseAbsolute(p absoluteTimeParts) (at time.Time, isDateOnly bool, err error) {
	offset := "Z"
	if p.offsetSign != "" {
		offset = strings.Replace(p.offsetSign, " ", "+", 1) + p.offsetHours + ":" + cmp.Or(p.offsetMinutes, "00")
	}

	// Without minutes, a number after a space may be a mistyped time instead of an offset.
	ambiguousOffset := p.offsetSign == " " && p.offsetMinutes == ""
	offsetContradictsUTC := p.utcSuffix != "" && offset != "Z" && offset != "+00:00"
	if ambiguousOffset || offsetContradictsUTC {
		return at, false, errTimeFormat
	}

	at, err = time.Parse(time.RFC3339, p.date+"T"+cmp.Or(p.clock, "00:00")+cmp.Or(p.seconds, ":00")+offset)
	if err != nil {
		return at, false, errors.New("there is no such date or time; use the order year-month-day and a 24-hour clock")
	}

	return at.UTC().Truncate(time.Microsecond), p.clock == "", nil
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
