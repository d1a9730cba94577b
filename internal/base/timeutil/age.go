// Package timeutil parses durations such as "7d", converts due times, and provides interruptible sleeps.
package timeutil

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// ParseAge parses a Go duration or a number of days: 90m, 36h, 7d.
func ParseAge(text string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		return parseDays(days)
	}

	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, errors.New(invalidAge)
	}

	return d, nil
}

const invalidAge = "the value must be a non-negative duration"

// parseDays parses a number of days without the suffix "d". The number may have a fraction, and a day has 24 hours.
func parseDays(text string) (time.Duration, error) {
	days, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, errors.New(invalidAge)
	}

	// The limit of 100 years keeps the result within a time.Duration. It is checked before the conversion, whose
	// result for an out-of-range float depends on the CPU. NaN fails both comparisons.
	inRange := days >= 0 && days <= 36500
	if !inRange {
		return 0, errors.New("the number of days must be between 0 and 36500")
	}

	return time.Duration(days * float64(24*time.Hour)), nil
}
