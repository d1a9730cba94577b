package forget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestF9_WaitForRunningHandlersHasALimit(t *testing.T) {
	errQuery := errors.New("the query failed")

	for name, test := range map[string]struct {
		runFor, timeout time.Duration
		queryErr, want  error
	}{
		"they finish":         {runFor: 50 * time.Second, timeout: time.Hour},
		"they keep running":   {runFor: 70 * time.Second, timeout: time.Hour, want: inbox.ErrInFlight},
		"the caller gives up": {runFor: time.Hour, timeout: time.Second, want: context.DeadlineExceeded},
		"the query fails":     {timeout: time.Hour, queryErr: errQuery, want: errQuery},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()
				start := time.Now()

				err := awaitHandlers(ctx, func() (bool, error) { return time.Since(start) < test.runFor, test.queryErr })

				require.ErrorIs(t, err, test.want)
			})
		})
	}
}
