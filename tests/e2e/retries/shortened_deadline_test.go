//go:build extended

package retries_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// watermill-sql resends a nacked message with the ack deadline of its first delivery.
func TestB6_TimeoutOfAResentMessageDoesNotCount(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()

		a.handler = func(m *message.Message) error {
			if m.Metadata["nack"] != "" {
				m.Nack()
				return nil
			}
			return untilCanceled(m)
		}

		runs := a.countRuns()
		b := a.startStalling(0)
		b.pushTimed(t, msg("a", "nack", "yes"), ackWait)
		advance(ackWait - time.Second)
		before := runs.Load()
		b.pushTimed(t, msg("a"), time.Second)

		advance(ackWait)
		require.Equal(t, before+1, runs.Load())
		require.Empty(t, a.dead())

		b.pushTimed(t, msg("a"), ackWait)
		advance(2 * ackWait)
		require.Len(t, a.dead(), 1)
	})
}

func TestF1_TimeoutAfterAPauseDoesNotCount(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		// a paused message stays unacked
		a.handler = untilCanceled
		a.cfg.EnableAccepted = router.Off
		a.cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 1}
		_, err := a.store.Pause(t.Context(), inbox.Pause{Name: "billing"})
		require.NoError(t, err)

		runs := a.countRuns()
		b := a.startStalling(0)
		b.pushTimed(t, msg("a"), ackWait)
		advance(ackWait / 2)
		_, err = a.store.Resume(t.Context(), "billing")
		require.NoError(t, err)

		advance(ackWait)
		require.EqualValues(t, 1, runs.Load())
		require.Empty(t, a.dead())

		b.pushTimed(t, msg("a"), ackWait)
		advance(2 * ackWait)
		require.Len(t, a.dead(), 1)
	})
}
