package middleware_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestB6_FailureCountsIfItsRetryTimesOutWaiting(t *testing.T) {
	failure := errors.New("declined")
	timeout := fmt.Errorf("%w before the transaction began: %w", inbox.ErrInterrupted, context.DeadlineExceeded)
	shutdown := fmt.Errorf("%w: %w", inbox.ErrInterrupted, context.Canceled)
	for name, c := range map[string]struct {
		runs []error
		want error
	}{
		"after a failure":   {[]error{failure, timeout}, failure},
		"without a failure": {[]error{timeout}, timeout},
		"shutdown":          {[]error{failure, shutdown}, shutdown},
	} {
		remaining := c.runs
		handler := middleware.Retry(middleware.RetryConfig{Interval: time.Microsecond}, middleware.InboxConfig{})(func(*message.Message) ([]*message.Message, error) {
			err := remaining[0]
			remaining = remaining[1:]
			return nil, err
		})
		_, err := handler(message.NewMessage("id", nil))
		require.Equal(t, c.want, err, name)
		require.Empty(t, remaining, name)
	}
}
