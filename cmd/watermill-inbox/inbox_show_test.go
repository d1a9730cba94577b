package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInboxShowDisplaysEveryState(t *testing.T) {
	for _, c := range []struct{ name, columns, jsonState, timeLabel string }{
		{"pending", "due_at = due_at - 1000000", "accepted", "due at"},
		{"scheduled", "due_at = due_at + 3600000000", "accepted", "due at"},
		{"running", "state = 'leased', lease_owner = 's', lease_token = 'r', lease_until = due_at + 60000000", "running", "leased until"},
		{"processed", "state = 'processed', finished_at = due_at", "handled", "processed at"},
		{"canceled", "state = 'canceled', finished_at = due_at", "canceled", "canceled at"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := withAcceptedMessage(t)
			e.exec(t, "UPDATE inbox_stored SET "+c.columns)

			text := e.ok(t, "inbox", "show", "1")
			require.Regexp(t, `(?m)^state: +`+c.name+`$`, text)
			require.Regexp(t, `(?m)^`+c.timeLabel+`: +\d{4}-`, text)
			require.NotContains(t, text, "invoice 17")

			require.Contains(t, e.ok(t, "inbox", "show", "1", "--payload"), "invoice 17")
			require.Equal(t, "invoice 17", e.ok(t, "inbox", "show", "1", "--raw"))

			shown := e.json(t, "inbox", "show", "1", "--payload")
			require.Equal(t, c.jsonState, shown["state"])
			require.Equal(t, c.name, shown["state_name"])
			require.Equal(t, "acme", shown["tenant"])
			require.Equal(t, "invoice 17", shown["payload"])
			require.Equal(t, map[string]any{"k": "v"}, shown["metadata"])
		})
	}
}

func TestInboxShowSaysThatTheDataIsGone(t *testing.T) {
	t.Run("erased", func(t *testing.T) {
		e := withAcceptedMessage(t)
		e.ok(t, "erase", "--id", "m", "--yes")

		require.Regexp(t, `(?m)^data: +erased$`, e.ok(t, "inbox", "show", "1", "--payload"))
	})

	t.Run("purged", func(t *testing.T) {
		e := withAcceptedMessage(t)
		e.ok(t, "inbox", "cancel", "1", "--yes")
		e.exec(t, `UPDATE inbox_stored SET finished_at = finished_at - 7200000000`)
		e.ok(t, "inbox", "purge", "--stored", "1h", "--yes")

		require.Regexp(t, `(?m)^data: +purged$`, e.ok(t, "inbox", "show", "1", "--payload"))
		require.NotContains(t, e.json(t, "inbox", "show", "1", "--payload"), "payload")
		require.Empty(t, e.expect(t, "inbox show 1 --raw", exitFailed, "its data was purged").stdout)
	})
}

func TestInboxShowReportsAFailedRead(t *testing.T) {
	e := inboxInEveryState(t)

	// The state of a row without an ID is read without the table of failures, so only the details fail.
	e.exec(t, `UPDATE inbox_stored SET message_id = '' WHERE seq = 5`)
	e.exec(t, `DROP TABLE inbox_failures`)

	r := e.run(t, "inbox", "show", "5")

	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "list retrying messages")
}
