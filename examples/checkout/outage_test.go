package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// After an outage, results and overdue timeouts wait in separate queues. The pauses force the worst
// order: every timeout is handled before any result.
func TestOverdueTimeoutsKeepTheOutcomeOfWaitingResults(t *testing.T) {
	for _, place := range []string{"outbox", "consumer"} {
		t.Run("results wait at the "+place, func(t *testing.T) {
			f := newFixture(t)
			if place == "outbox" {
				_, err := f.Outbox.Pause(t.Context(), inbox.Pause{Name: topicChargeResult})
				require.NoError(t, err)
			} else {
				f.pause("charge_result")
			}

			f.pause("timeout")
			for i := range 10 {
				f.place(fmt.Sprint("paid-", i), cardGood)
			}

			f.place("declined", cardDeclined)
			require.NoError(t, f.Advance(2*paymentTimeout))
			require.Equal(t, map[state]int{pending: 11}, f.countStates())
			require.Equal(t, 11*requestsPerCharge, f.net.charges)
			require.Len(t, f.Published(topicTimeout), 11)

			want := map[state]int{confirmed: 10, declined: 1}
			f.resume("timeout")
			require.NoError(t, f.Advance(0))
			require.Equal(t, want, f.countStates())

			_, err := f.Outbox.Resume(t.Context(), topicChargeResult)
			require.NoError(t, err)
			f.resume("charge_result")
			require.NoError(t, f.Advance(0))
			require.Len(t, f.Published(topicChargeResult), 11)
			require.Equal(t, want, f.countStates())
			require.Empty(t, f.Published(topicReverse))
			require.Equal(t, 10, f.reserved())
		})
	}
}

func TestTimeoutWaitsForUnavailableProvider(t *testing.T) {
	f := newFixture(t)
	f.pause("charge_result")
	f.place("1", cardGood)
	require.NoError(t, f.Advance(0))

	f.net.fault = loseRequest
	require.ErrorIs(t, f.Advance(paymentTimeout+5*backoff[1]), errNetwork)
	f.expect("1", pending, chargedOnce, 1)
	require.Empty(t, f.Dead())

	f.net.fault = healthy
	require.NoError(t, f.Advance(backoff[1]))
	f.expect("1", confirmed, chargedOnce, 1)
}

func (f *fixture) countStates() map[state]int {
	f.t.Helper()
	rows, err := f.DB.Query(`SELECT state FROM orders`)
	require.NoError(f.t, err)
	defer rows.Close()

	counts := map[state]int{}
	for rows.Next() {
		var current state
		require.NoError(f.t, rows.Scan(&current))
		counts[current]++
	}

	require.NoError(f.t, rows.Err())
	return counts
}
