package middleware_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestB6_RequestedDelays(t *testing.T) {
	cause := errors.New("HTTP 429")

	for name, test := range map[string]struct {
		err  error
		want time.Duration
	}{
		"RetryIn":               {err: middleware.RetryIn(1500*time.Millisecond, cause), want: 1500 * time.Millisecond},
		"RetryIn without delay": {err: middleware.RetryIn(-time.Second, cause), want: 0},
		"PauseFor":              {err: middleware.PauseFor(time.Minute, cause), want: time.Minute},
		"short pause":           {err: middleware.PauseFor(0, cause), want: time.Second},
		"long pause":            {err: middleware.PauseFor(24*time.Hour, cause), want: time.Hour},
		"nested requests":       {err: middleware.RetryIn(time.Hour, middleware.RetryIn(time.Minute, cause)), want: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorIs(t, test.err, cause)
			require.EqualError(t, test.err, cause.Error())
			require.Equal(t, test.want, middleware.RetryAfter(fmt.Errorf("charge: %w", test.err)))
		})
	}
}

func TestB6_RequestedDelayLeavesASuccess(t *testing.T) {
	require.NoError(t, middleware.RetryIn(time.Minute, nil))
	require.NoError(t, middleware.PauseFor(time.Minute, nil))
}

func TestB6_WatermillsRetryReadsARequestedDelay(t *testing.T) {
	var requested *backoff.RetryAfterError
	require.ErrorAs(t, middleware.RetryIn(time.Minute, errors.New("HTTP 429")), &requested)
	require.Equal(t, time.Minute, requested.Duration)
}
