//go:build extended

package retries_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// requireResendRuns replays a dead message that no subscriber delivers, and then resends it during an outage.
// The replayed row must not stand in for the resend.
func requireResendRuns(t *testing.T, a *app, b *broker) {
	a.declined.Store(true)
	b.send(ordered("a"))
	a.declined.Store(false)
	require.Equal(t, 1, a.replay())

	a.down.Store(true)
	require.False(t, b.acked(b.push(ordered("a"))), "the failed resend must return to the broker")
	a.down.Store(false)
	b.send(ordered("a"))

	a.stop()
	require.Equal(t, []string{"a"}, a.effects.all())
}

func TestB6_ResendRunsIfNothingDeliversItsReplay(t *testing.T) {
	t.Run("EnableAccepted is off", func(t *testing.T) {
		onSQL(t, func(t *testing.T, a *app) {
			a.cfg.EnableAccepted = router.Off
			a.cfg.Retry = router.Retry{Tries: 1}
			a.sub.OrderingKey = nil

			requireResendRuns(t, a, a.start())
		})
	})

	t.Run("chain without an inbox subscriber", func(t *testing.T) {
		onSQL(t, func(t *testing.T, a *app) {
			chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}})
			require.NoError(t, err)

			r := message.NewDefaultRouter(a.log)
			b := newBroker(t)
			r.AddMiddleware(chain...)
			r.AddConsumerHandler("billing", "orders", b, a.handler)
			a.run(r)

			requireResendRuns(t, a, b)
		})
	})
}

// One replica has scheduled the retry and will deliver it. Its copy reaches a replica with EnableAccepted off.
func TestB6_CopyOfAScheduledRetryCountsNoAttemptInAnyReplica(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.sub.OrderingKey = nil
		a.fail(a.start(), ordered("a"))

		a.cfg.EnableAccepted = router.Off
		a.cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 2}
		a.fail(a.start(), ordered("a"))
		require.Empty(t, a.dead())

		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	})
}
