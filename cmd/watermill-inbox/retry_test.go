package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInboxRetrySkipsARescheduledMessageThatHasNeverFailed(t *testing.T) {
	for name, selection := range map[string]string{"by number": "6", "by filter": "--consumer=billing"} {
		t.Run(name, func(t *testing.T) {
			e := inboxInEveryState(t)
			e.ok(t, "inbox", "retry", "5", "--yes") // leaves no other message to retry
			e.ok(t, "inbox", "reschedule", "6", "--in", "1h", "--yes")

			r := e.run(t, "inbox", "retry", selection, "--yes")

			require.Equal(t, exitFailed, r.code)
			require.Contains(t, r.stderr, "Message 6 is scheduled, not retrying; nothing was retried.")
			require.NotContains(t, r.stderr, "This will skip the backoff")
		})
	}
}

// The store lists such a message with the same error text as a blocked one, but can retry it.
func TestInboxRetryAppliesToARescheduledMessageThatWasGivenUpAndReplayed(t *testing.T) {
	for name, selection := range map[string]string{"by number": "8", "by filter": "--consumer=billing"} {
		t.Run(name, func(t *testing.T) {
			e := inboxInEveryState(t)
			e.ok(t, "inbox", "retry", "5", "--yes") // leaves no other message to retry
			e.ok(t, "inbox", "give-up", "6", "--yes")
			e.ok(t, "inbox", "replay", "6", "--yes")
			e.ok(t, "inbox", "reschedule", "8", "--in", "1h", "--yes")

			r := e.run(t, "inbox", "retry", selection, "--yes")

			require.Equal(t, exitOK, r.code, r.stderr)
			require.NotContains(t, seqs(e.json(t, "inbox", "list", "--state", "scheduled")), "8")
		})
	}
}
