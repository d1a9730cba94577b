//go:build extended

package retries_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// Each delivery reaches a new replica, which does not know the backoff that the previous one began.
func TestB6_EarlyRedeliveriesDoNotCountAfterTheEndOfPauses(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		redeliver := func() {
			chain, err := middleware.Chain(middleware.ChainConfig{
				Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1},
				Policy: middleware.RetryPolicy{Pauses: []time.Duration{pause}, MaxAttempts: 4, Hold: time.Second},
			})
			require.NoError(t, err)
			b := a.startPlain("orders", "orders", chain...)
			b.acked(b.push(msg("a")))
			a.stop()
		}

		a.handler = func(*message.Message) error { return errDown }

		for attempts := 1; attempts < 4; attempts++ {
			for range 3 {
				redeliver()
				require.Equal(t, attempts, a.attempts("a"))
			}
			advance(pause)
		}

		redeliver()
		require.Len(t, a.dead(), 1)
	})
}
