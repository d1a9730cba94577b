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
	d, err := time.ParseDuration(text)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n float64

		// Check the range first, because the conversion of an out-of-range float depends on the
		// CPU.
		if n, err = strconv.ParseFloat(days, 64); err == nil && !(n >= 0 && n <= 36500) {
			return 0, errors.New("the number of days must be between 0 and 36500")
		}

		d = time.Duration(n * float64(24*time.Hour))
	}
	if err != nil || d < 0 {
		return 0, errors.New("the value must be a non-negative duration")
	}

	return d, nil
}
