package sqlqueue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
)

func TestC8_ExpiredLeasesDoNotWaitForCooldowns(t *testing.T) {
	for attempt, wantFull := range map[int]bool{1: false, 2: true} {
		var scan cursor.Scan
		now := time.Now()
		for range 2 {
			scan.RepeatFull()
			c := unfilteredClaim{
				scan: &scan,
				pos:  scan.BeginClaim(now.Add(-time.Hour)),
				took: time.Hour,
				rows: []*queue.Row{{Attempt: attempt, Envelope: queue.Envelope{DueAt: now}}},
			}
			c.reportToCursor()
		}

		const took, foundRows = 0, true // the queue stays busy
		scan.Finish(cursor.Position{}, took, foundRows, now.Add(time.Hour))
		later := time.Now()
		if !wantFull {
			later = now // within the cooldown, however long this test stalls
		}

		require.Equal(t, wantFull, scan.BeginClaim(later.Add(cursor.FullEvery)).Full, "attempt %d", attempt)
	}
}
