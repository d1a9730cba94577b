package timeutil

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"time"
)

// Time is a typed time. It is either absolute, such as "2026-01-31 14:30 UTC", or relative to the present, such as
// "in 2h". The caller chooses the clock for a relative time, which may be the database's.
type Time struct {
	At     time.Time     // in UTC; zero for a relative time
	Offset time.Duration // of a relative time; negative in the past, and 0 for "now"
}

// Resolve returns t in UTC, with the databases' precision of one microsecond. A relative time counts from now.
func (t Time) Resolve(now time.Time) time.Time {
	at := t.At
	if at.IsZero() {
		at = now.Add(t.Offset)
	}

	return at.UTC().Truncate(time.Microsecond)
}

var (
	errTimeFormat = errors.New("use a date such as 2026-01-31, a UTC time such as 2026-01-31 14:30, " +
		`a time with an offset such as 2026-01-31T14:30:00+02:00, an age such as 90m or 7d, or a future time such as "in 2h"`)
	errSinceFormat = errors.New("use a positive age such as 90m or 2d, or a time with a time zone, such as 2026-03-02T10:00:00Z")
	errDueFormat   = errors.New(`use a date and time with a time zone, such as "2030-01-31 14:30 UTC" or ` +
		`"2030-01-31 16:30 +02:00", a delay such as "in 2h", or "now"`)
	errNoZone = errors.New(`the time has no time zone; write it with a time zone, such as "2030-01-31 14:30 UTC" or ` +
		`"2030-01-31 16:30 +02:00"`)
	errNoSuchTime = errors.New("there is no such date or time; use a valid date in the order year-month-day, and a 24-hour clock")
	errYear       = errors.New("the year in UTC is out of range; use a valid date in the years 1000 to 9999")
	errDueYear    = errors.New(`a due time cannot be before 1970; use a later time, or "now"`)
)

// ParseStart parses the start of a range, for a field whose label says that it is in UTC. It accepts:
//   - "2026-01-31 14:30" or "2026-01-31T14:30:15": that time in UTC, unless an offset follows
//   - "2026-01-31": the start of that day in UTC
//   - "90m", "2 hours ago" or "now-2h": that long ago, with a duration as in [ParseDuration]
//   - "now", "in 2h" or "now+2h": the present, or a future time
//
// It rejects forms whose meaning depends on the user's locale or time zone, such as "01/02/2026" and "yesterday".
func ParseStart(text string) (Time, error) {
	typed, err := parseTime(text, errTimeFormat)
	return typed.Time, err
}

// ParseEnd parses the inclusive end of a range. It is like [ParseStart], but a date includes that whole day.
func ParseEnd(text string) (Time, error) {
	typed, err := parseTime(text, errTimeFormat)
	if err != nil {
		return Time{}, err
	}

	if typed.isDateOnly {
		typed.At = typed.At.Add(day - time.Microsecond)
	}

	return typed.Time, nil
}

// ParseSince parses the start of a period that ends now, for a field that implies no time zone. It is like
// [ParseStart], but an absolute time needs a zone, and a relative time must be in the past.
func ParseSince(text string) (Time, error) {
	typed, err := parseTime(text, errSinceFormat)
	if err != nil {
		return Time{}, err
	}

	if typed.lacksZone {
		return Time{}, errNoZone
	}
	if typed.At.IsZero() && typed.Offset >= 0 {
		return Time{}, errSinceFormat
	}

	return typed.Time, nil
}

// ParseDue parses the time at which a message becomes due. It is like [ParseStart], but an absolute time needs a time
// of day and a zone. A duration needs a direction, as in "in 2h", because "2h" could also count from the message's
// present due time. The result may be in the past.
func ParseDue(text string) (Time, error) {
	typed, err := parseTime(text, errDueFormat)
	if err != nil {
		return Time{}, err
	}

	switch {
	case typed.isDateOnly, typed.lacksDirection:
		return Time{}, errDueFormat
	case typed.lacksZone:
		return Time{}, errNoZone
	case !typed.At.IsZero() && typed.At.Year() < 1970:
		return Time{}, errDueYear
	}

	return typed.Time, nil
}

// typedTime is a Time, with what its text left out. Each field decides whether it has a default for that.
type typedTime struct {
	Time
	isDateOnly     bool // At is the start of the day
	lacksZone      bool // At assumes UTC, or a positive offset if only the sign is missing
	lacksDirection bool // Offset assumes the past
}

var (
	// The groups are the date, hours and minutes, seconds, the offset's sign, hours and minutes, and "z" or "utc".
	// A space counts as a sign, because an unescaped "+" in a URL is decoded as a space.
	absoluteTime = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[t ](\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?(?: ?([+-]| )([01]\d|2[0-3])(?::?([0-5]\d))?)?)? ?(z|utc)?$`)

	// The groups are the direction before the duration, the duration, and the direction after it.
	relativeTime = regexp.MustCompile(`(?i)^(in|(?:now ?)?[+-])? ?([\d.].*?) ?(ago|from now)?$`)
)

// parseTime parses every form of a time. It returns errFormat, which lists the forms that the caller's field takes, if
// text has none of them.
func parseTime(text string, errFormat error) (typedTime, error) {
	text, err := normalize(text)
	if err != nil {
		return typedTime{}, err
	}

	if strings.EqualFold(text, "now") {
		return typedTime{}, nil
	}
	if groups := absoluteTime.FindStringSubmatch(strings.ToLower(text)); groups != nil {
		return parseAbsolute(groups, errFormat)
	}
	if groups := relativeTime.FindStringSubmatch(text); groups != nil {
		return parseRelative(groups, errFormat)
	}

	return typedTime{}, errFormat
}

// parseAbsolute converts the groups of absoluteTime.
func parseAbsolute(groups []string, errFormat error) (typedTime, error) {
	date := groups[1]
	clock := groups[2]
	seconds := groups[3]
	offsetSign := groups[4]
	offsetHours := groups[5]
	offsetMinutes := groups[6]
	saysUTC := groups[7] != ""

	offset := "+00:00"
	if offsetSign != "" {
		offset = strings.Replace(offsetSign, " ", "+", 1) + offsetHours + ":" + cmp.Or(offsetMinutes, "00")
	}

	// Without minutes, a number after a space may be a mistyped time instead of an offset.
	offsetIsAmbiguous := offsetSign == " " && offsetMinutes == ""
	offsetContradictsUTC := saysUTC && offset != "+00:00"
	if offsetIsAmbiguous || offsetContradictsUTC {
		return typedTime{}, errFormat
	}

	at, err := time.Parse(time.RFC3339, date+"T"+cmp.Or(clock, "00:00")+cmp.Or(seconds, ":00")+offset)
	if err != nil {
		return typedTime{}, errNoSuchTime
	}

	// RFC 3339 cannot represent a later year, and MySQL neither an earlier nor a later one.
	at = at.UTC()
	if at.Year() < 1000 || at.Year() > 9999 {
		return typedTime{}, errYear
	}

	hasZone := saysUTC || offsetSign == "+" || offsetSign == "-"
	return typedTime{At: at, isDateOnly: clock == "", lacksZone: !hasZone}, nil
}

// parseRelative converts the groups of relativeTime.
func parseRelative(groups []string, errFormat error) (typedTime, error) {
	before := strings.ToLower(groups[1])
	after := strings.ToLower(groups[3])
	if before != "" && after != "" {
		return typedTime{}, errFormat
	}

	length, err := sumParts(groups[2])
	if errors.Is(err, errDurationFormat) {
		// The text may as well be a mistyped date, so the error lists all forms.
		return typedTime{}, errFormat
	}
	if err != nil {
		return typedTime{}, err
	}

	isFuture := before == "in" || strings.HasSuffix(before, "+") || after == "from now"
	if isFuture {
		return typedTime{Offset: length}, nil
	}

	return typedTime{Offset: -length, lacksDirection: before == "" && after == ""}, nil
}
