//go:build extended

package paths_test

import (
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

var replayScenarios = []scenario{
	{
		name:    "B7 B14 bulk replay skips a compensated message",
		handler: []action{decline},
		then: all(
			seeOutcome,
			replayAllWith(inboxstore.DeadFilter{}),
			replayAllWith(inboxstore.DeadFilter{IncludeCompensated: true}),
		),
		want: once(outcome{
			runs:  "a a",
			hooks: "a",
			seen:  observations("compensated true, succeeded false", skippedByReplay, replayedInBulk),
		}),
	},
	{
		name:    "A15 B7 bulk replay skips a message that has succeeded",
		needs:   noTransaction,
		handler: []action{complete(decline)},
		then: all(
			seeOutcome,
			replayAllWith(inboxstore.DeadFilter{}),
			replayAllWith(inboxstore.DeadFilter{IncludeSucceeded: true}),
		),
		want: once(outcome{
			runs:    "a a",
			effects: "a a",
			seen:    observations("compensated false, succeeded true", skippedByReplay, replayedInBulk),
		}),
	},
	{
		name:    "B7 bulk replay runs a message that has neither succeeded nor been compensated",
		handler: []action{fail},
		then:    all((*cell).giveUp, seeOutcome, replayAllWith(inboxstore.DeadFilter{})),
		want:    once(outcome{runs: "a a", seen: observations("compensated false, succeeded false", replayedInBulk)}),
	},
}

// The observations of replayAllWith.
const (
	skippedByReplay = "0 replayed, 1 skipped"
	replayedInBulk  = "1 replayed, 0 skipped"
)

// replayAllWith returns a step that replays the matching dead messages, and adds the counts to the observations.
func replayAllWith(filter inboxstore.DeadFilter) func(*cell) {
	return func(c *cell) {
		changed, err := c.inbox.ReplayAllDead(c.t.Context(), filter)
		c.settleAfter(changed, err)
		c.see("%d replayed, %d skipped", changed.Changed, changed.Skipped)
	}
}

// seeOutcome adds what the dead letter of "a" reports to the observations. Its list and its finding must agree.
func seeOutcome(c *cell) {
	rows := c.deadRows()
	require.Len(c.t, rows, 1)

	found := c.stored("a")
	require.Equal(c.t, rows[0].Compensated, found.Compensated)
	require.Equal(c.t, rows[0].Succeeded, found.Succeeded)

	c.see("compensated %t, succeeded %t", found.Compensated, found.Succeeded)
}
