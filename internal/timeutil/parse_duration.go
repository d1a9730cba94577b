// Package timeutil has the grammar of the times and durations that operators type, in the CLI and in the console. It
// also converts due times, and provides interruptible sleeps.
//
// The errors of its parsers give the problem and the fix. The caller adds the name of the field. They never quote the
// text, which may be a misplaced secret.
package timeutil

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day

	// maxDuration is about 100 years. A time.Duration holds 292, so the sum of two durations cannot overflow.
	maxDuration = 36500 * day

	// maxTextBytes bounds the work of parsing a number exactly.
	maxTextBytes = 100
)

var (
	errDurationFormat = errors.New("use a duration such as 90m, 36h or 30d")
	errNegative       = errors.New("a duration cannot be negative; use one such as 90m, 36h or 30d")
	errMissingUnit    = errors.New("a number needs a unit; add s, m, h or d, as in 90s or 1h30m")
	errCapitalM       = errors.New(`"M" could mean minutes or months; use "m" for minutes, or a number of days such as 30d`)
	errCalendarUnit   = errors.New("months and years have no fixed length; use a number of days, such as 30d or 365d")
	errUnitOrder      = errors.New("use each unit once, and the largest first, as in 1d12h")
	errTooLong        = errors.New("the longest duration is 36500d, about 100 years; use a shorter one")
	errTextTooLong    = errors.New("the text is longer than 100 bytes; enter only the time or the duration")
)

// durationPart matches the first number of a duration, with its unit and with the separator that may follow. The
// groups are the number and the unit. A comma counts as a separator only after a unit, so "1,5h" is not two parts.
var durationPart = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) ?(?:(\pL+)(?:,? (?i:and )?|,)?|$)`)

// ParseDuration parses a length of time, such as "90m", "2 hours", "1.5H", "1h 30m" or "1d12h". A day has 24 hours. The
// only number that needs no unit is 0. The result is between 0 and 36,500 days.
func ParseDuration(text string) (time.Duration, error) {
	text, err := normalize(text)
	if err != nil {
		return 0, err
	}

	if strings.HasPrefix(text, "-") {
		return 0, errNegative
	}

	return sumParts(strings.TrimPrefix(text, "+"))
}

// ParseAge parses how long ago something happened. It accepts what [ParseDuration] does, and also "2 hours ago".
func ParseAge(text string) (time.Duration, error) {
	return ParseDuration(agoSuffix.ReplaceAllString(text, ""))
}

var agoSuffix = regexp.MustCompile(`(?i)\s*ago\s*$`)

// FormatDuration formats d exactly, in a form that [ParseDuration] accepts: "30m", "1h30m" or "7d".
func FormatDuration(d time.Duration) string {
	if d > 0 && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}

	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}

	return text
}

// normalize trims text, and replaces each run of white space with one space.
func normalize(text string) (string, error) {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > maxTextBytes {
		return "", errTextTooLong
	}

	return text, nil
}

// sumParts adds up the parts of a normalized duration without a sign.
func sumParts(text string) (time.Duration, error) {
	if text == "" {
		return 0, errDurationFormat
	}
	if text == "0" {
		return 0, nil
	}

	// The sum is a fraction of unlimited size, so that it neither overflows nor rounds before the limit is checked.
	sum := new(big.Rat)
	previousUnit := maxDuration
	for text != "" {
		part := durationPart.FindStringSubmatch(text)
		if part == nil {
			return 0, errDurationFormat
		}
		text = text[len(part[0]):]

		number, isNumber := new(big.Rat).SetString(part[1])
		if !isNumber {
			return 0, errDurationFormat
		}

		unit, err := parseUnit(part[2])
		if err != nil {
			return 0, err
		}

		// Any other order suggests a misunderstood unit, as in "1m 15d" for a month and a half.
		if unit >= previousUnit {
			return 0, errUnitOrder
		}
		previousUnit = unit

		sum.Add(sum, number.Mul(number, big.NewRat(int64(unit), 1)))
	}

	if sum.Cmp(big.NewRat(int64(maxDuration), 1)) > 0 {
		return 0, errTooLong
	}

	nanoseconds := new(big.Int).Quo(sum.Num(), sum.Denom())
	return time.Duration(nanoseconds.Int64()), nil
}

// parseUnit returns the length of the unit with the given name.
func parseUnit(name string) (time.Duration, error) {
	if name == "M" {
		return 0, errCapitalM
	}

	switch strings.ToLower(name) {
	case "":
		return 0, errMissingUnit
	case "ns":
		return time.Nanosecond, nil
	case "us", "µs", "μs": // the micro sign and the Greek letter
		return time.Microsecond, nil
	case "ms", "millisecond", "milliseconds":
		return time.Millisecond, nil
	case "s", "sec", "secs", "second", "seconds":
		return time.Second, nil
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute, nil
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour, nil
	case "d", "day", "days":
		return day, nil
	case "w", "week", "weeks":
		return week, nil
	case "mo", "month", "months", "y", "yr", "yrs", "year", "years":
		return 0, errCalendarUnit
	}

	return 0, errDurationFormat
}
