package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// parseTimeRange parses the parameters "from" and "to". Either may be empty.
func parseTimeRange(from, to string, now time.Time) (s operator.TimeRange, err error) {
	const maxQuotedTime = 48 // the most bytes of an invalid value that the error quotes

	s.Now = now.UTC().Truncate(time.Microsecond)
	s.From, err = parseBound(from, s.Now, timeutil.ParseStart)
	if err != nil {
		return s, fmt.Errorf(`invalid "From" value %q: %w`, inbox.Clean(from, maxQuotedTime), err)
	}

	s.To, err = parseBound(to, s.Now, timeutil.ParseEnd)
	if err != nil {
		return s, fmt.Errorf(`invalid "To" value %q: %w`, inbox.Clean(to, maxQuotedTime), err)
	}

	if !s.To.IsZero() && s.From.After(s.To) {
		return s, fmt.Errorf(`"From" (%s) is later than "To" (%s); swap the values, or enter an earlier "From"`,
			formatUTC(s.From), formatUTC(s.To))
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

// describeRange describes the range, as in "from 2026-01-31 14:30:00.000 UTC". It is empty if both bounds
// are open.
func describeRange(s operator.TimeRange) string {
	switch {
	case !s.IsSet():
		return ""
	case s.To.IsZero():
		return "from " + formatUTC(s.From) + " onward"
	case s.From.IsZero():
		return "up to " + formatUTC(s.To)
	}

	return "from " + formatUTC(s.From) + " to " + formatUTC(s.To)
}
