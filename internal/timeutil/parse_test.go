package timeutil_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

const day = 24 * time.Hour

func TestParseDurationTakesWhatPeopleType(t *testing.T) {
	for want, texts := range map[time.Duration][]string{
		0:                       {"0", "0s", "0d", " 0 "},
		time.Microsecond:        {"1us", "1µs", "1μs", "1000ns"},
		1500 * time.Millisecond: {"1.5s", "1500ms", "1s500ms", "1.5 secs"},
		5 * time.Minute:         {"5m", "5 min", "5 MIN", "5 minutes", "+5m", "05m", "5m0s", "5\u00a0min"},
		30 * time.Minute:        {".5h", "0.5 hours"},
		90 * time.Minute:        {"1h30m", "1h 30m", "1 h 30 min", "1 hour and 30 minutes", "1 hour, 30 minutes"},
		2 * time.Hour:           {"2 hours", "2H", "2 Hrs", "2.h", "\t2  h\n"},
		36 * time.Hour:          {"1d12h", "1.5d", "1 day 12 hours"},
		14 * day:                {"2w", "2 weeks", "14D"},
		36500 * day:             {"36500d", "876000h", "36499d24h"},
	} {
		for _, text := range texts {
			got, err := timeutil.ParseDuration(text)

			require.NoError(t, err, text)
			assert.Equal(t, want, got, text)
		}
	}
}

func TestParseDurationNamesTheProblem(t *testing.T) {
	for want, texts := range map[string][]string{
		"longest duration is 36500d": {"99999d", "2000000h", "200000d", "36500d1ns", "18446744073709551617ns", strings.Repeat("9", 90) + "w"},
		"minutes or months":          {"1M", "1 M", "1H30M"},
		"no fixed length":            {"1 month", "2y"},
		"needs a unit":               {"90", "1.5", "1h30", "1h 30"},
		"cannot be negative":         {"-1h", "-7d"},
		"the largest first":          {"1m 15d", "1h 1h"},
		"longer than 100 bytes":      {strings.Repeat("1", 101)},
		"use a duration such as":     {"", "soon", "h", "1,5h", "1 000 h", "1:30", "NaNd", "1e3d", "0x10d", "1h-5m", "2h ago", "in 2h"},
	} {
		for _, text := range texts {
			_, err := timeutil.ParseDuration(text)

			assert.ErrorContains(t, err, want, text)
		}
	}
}

func TestParseAge(t *testing.T) {
	for _, text := range []string{"2h", "2 hours", "2 hours ago", "2h AGO "} {
		got, err := timeutil.ParseAge(text)

		require.NoError(t, err, text)
		assert.Equal(t, 2*time.Hour, got, text)
	}

	for _, text := range []string{"ago", "in 2h", "2 ago"} {
		_, err := timeutil.ParseAge(text)

		assert.Error(t, err, text)
	}
}

func TestFormatDurationIsParsedBack(t *testing.T) {
	for _, text := range []string{"0s", "1.5ms", "10s", "30m", "1m30s", "2h", "1h30m", "1h0m10s", "36h", "7d"} {
		d, err := timeutil.ParseDuration(text)

		require.NoError(t, err, text)
		assert.Equal(t, text, timeutil.FormatDuration(d))
	}
}

func TestTimesMeanTheSameInEveryField(t *testing.T) {
	now := time.Date(2026, 2, 10, 12, 0, 0, 0, time.UTC)
	parsers := map[string]func(string) (timeutil.Time, error){
		"start": timeutil.ParseStart,
		"end":   timeutil.ParseEnd,
		"since": timeutil.ParseSince,
		"due":   timeutil.ParseDue,
	}

	for want, texts := range map[string][]string{
		"2026-01-31T14:30:00Z": {
			"2026-01-31T14:30:00Z", "2026-01-31t14:30z", "2026-01-31 14:30 UTC", "2026-01-31 16:30 +02:00", "2026-01-31 9:00 -0530",
			"2026-01-31 14:30:00+00", "2026-01-31 14:30:00.000 +0000 UTC",
		},
		"2026-02-10T10:00:00Z": {"2 hours ago", "1h 60m ago", "-2h", "now-2h", "NOW - 2H"},
	} {
		for _, text := range texts {
			for field, parse := range parsers {
				got, err := parse(text)

				require.NoError(t, err, "%s: %s", field, text)
				assert.Equal(t, want, got.Resolve(now).Format(time.RFC3339Nano), "%s: %s", field, text)
			}
		}
	}

	for want, texts := range map[string][]string{
		"such as":                    {"", "yesterday", "01/02/2026", "14:30", "2026-01-31 2:30 PM", "2026-01-31 14:30 CET", "2026-01-31 14:30 05", "2026-01-31 14:30 +02:00 UTC", "in 2h ago"},
		"no such date":               {"2026-02-30 10:00 UTC", "2026-01-31 25:00 UTC"},
		"years 1000 to 9999":         {"0001-01-01 00:00 UTC", "9999-12-31 23:00 -05:00"},
		"needs a unit":               {"90", "in 3"},
		"minutes or months":          {"1M", "in 1M", "1M ago"},
		"longest duration is 36500d": {"in 99999d", "2000000h ago"},
	} {
		for _, text := range texts {
			for field, parse := range parsers {
				_, err := parse(text)

				assert.ErrorContains(t, err, want, "%s: %s", field, text)
			}
		}
	}
}

func TestEachFieldHasItsOwnDefaults(t *testing.T) {
	now := time.Date(2026, 2, 10, 12, 0, 0, 0, time.UTC)

	for name, c := range map[string]struct {
		parse               func(string) (timeutil.Time, error)
		text, want, problem string
	}{
		"a start is in UTC":          {parse: timeutil.ParseStart, text: "2026-01-31 14:30", want: "2026-01-31T14:30:00Z"},
		"a start from a URL":         {parse: timeutil.ParseStart, text: "2026-01-31T16:30:00 02:00", want: "2026-01-31T14:30:00Z"},
		"a date starts its day":      {parse: timeutil.ParseStart, text: "2026-01-31", want: "2026-01-31T00:00:00Z"},
		"a duration is an age":       {parse: timeutil.ParseStart, text: "2 hours", want: "2026-02-10T10:00:00Z"},
		"a date ends with its day":   {parse: timeutil.ParseEnd, text: "2026-01-31", want: "2026-01-31T23:59:59.999999Z"},
		"an end in the future":       {parse: timeutil.ParseEnd, text: "now+2h", want: "2026-02-10T14:00:00Z"},
		"since an age":               {parse: timeutil.ParseSince, text: "1d12h", want: "2026-02-09T00:00:00Z"},
		"since a date in UTC":        {parse: timeutil.ParseSince, text: "2026-01-31 UTC", want: "2026-01-31T00:00:00Z"},
		"since needs a zone":         {parse: timeutil.ParseSince, text: "2026-01-31", problem: "has no time zone"},
		"since is not now":           {parse: timeutil.ParseSince, text: "0", problem: "positive age"},
		"since is not in the future": {parse: timeutil.ParseSince, text: "in 2h", problem: "positive age"},
		"due now":                    {parse: timeutil.ParseDue, text: "Now", want: "2026-02-10T12:00:00Z"},
		"due after a delay":          {parse: timeutil.ParseDue, text: "in 3d", want: "2026-02-13T12:00:00Z"},
		"due from now":               {parse: timeutil.ParseDue, text: "3 days from now", want: "2026-02-13T12:00:00Z"},
		"due needs a direction":      {parse: timeutil.ParseDue, text: "2h", problem: `"in 2h"`},
		"due needs a time of day":    {parse: timeutil.ParseDue, text: "2030-01-31 UTC", problem: "date and time"},
		"due needs a zone":           {parse: timeutil.ParseDue, text: "2030-01-31 14:30", problem: "has no time zone"},
		"due needs a sign":           {parse: timeutil.ParseDue, text: "2030-01-31 14:30 15:00", problem: "has no time zone"},
		"due before 1970":            {parse: timeutil.ParseDue, text: "1969-12-31 23:59 UTC", problem: "before 1970"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := c.parse(c.text)

			if c.problem != "" {
				require.ErrorContains(t, err, c.problem)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, c.want, got.Resolve(now).Format(time.RFC3339Nano))
		})
	}
}
