package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRescheduleToTheSameTimeIsNoChange(t *testing.T) {
	for _, box := range []string{"inbox", "outbox"} {
		e := migrated(t)
		e.schedule(t, "billing", "a")
		line := box + " reschedule 1 --at 2100-01-02T03:00:00Z --yes"
		e.expect(t, line, exitOK, "1 of 1 message rescheduled")

		r := e.expect(t, line, exitOK, "already scheduled", "0 of 1 message rescheduled")

		require.NotContains(t, r.stderr, "audit:")
	}
}

func TestReplayNamesTheEndOfAPause(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)
	e.ok(t, "inbox", "pause", "billing", "--for", "1h", "--yes")

	r := e.expect(t, "inbox replay 1 --yes", exitOK)

	require.Regexp(t, `its messages wait until \d{4}-\S+, or until you run "inbox resume"`, r.stderr)
}
