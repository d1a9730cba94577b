package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestInboxListAgreesWithFind(t *testing.T) {
	e := inboxInEveryState(t)
	requireList := func(state string, want ...string) {
		t.Helper()
		list := e.json(t, "inbox", "list", "--state", state)
		require.Equal(t, want, seqs(list), state)
		for i, m := range list["messages"].([]any) {
			require.Regexp(t, "(?m)^"+state+" ", e.ok(t, "find", m.(map[string]any)["message_id"].(string)))
			require.Regexp(t, "(?m)^"+want[i]+" +"+state+" ", e.ok(t, "inbox", "list", "--state", state))
		}
	}

	for state, seq := range map[string]string{"pending": "1", "scheduled": "2", "running": "3", "processed": "4", "blocked": "6"} {
		requireList(state, seq)
	}

	e.ok(t, "inbox", "pause", "billing", "--yes")
	requireList("pending")
	requireList("paused", "1", "6")
	require.Regexp(t, `(?m)^state: +paused$`, e.ok(t, "inbox", "show", "6"))
	require.Equal(t, []string{"1"}, seqs(e.json(t, "inbox", "list", "--state", "paused", "--limit", "1")))
	require.Equal(t, []string{"6"}, seqs(e.json(t, "inbox", "list", "--state", "paused", "--after", "1")))
	require.Empty(t, seqs(e.json(t, "inbox", "list", "--state", "paused", "--consumer", "other")))
	require.Equal(t, exitUsage, e.run(t, "inbox", "list", "--state", "paused", "--older-than", "1h").code)

	e.ok(t, "inbox", "cancel", "2", "--yes")
	e.ok(t, "inbox", "edit", "7", "--without", "k", "--by", "alice", "--yes")
	requireList("canceled", "2")
	requireList("edited", "8")
	requireList("processed", "4")
}

func TestOutboxListsBlockedAndPausedMessages(t *testing.T) {
	e := outboxInEveryState(t)
	e.exec(t, `UPDATE outbox_messages SET ordering_key = 'k', due_at = 1 WHERE seq IN (1, 2)`)
	require.Equal(t, []string{"2"}, seqs(e.json(t, "outbox", "list", "--state", "blocked")))
	require.Regexp(t, `(?m)^state: +blocked$`, e.ok(t, "outbox", "show", "2"))
	e.ok(t, "outbox", "pause", "ord*", "--yes")
	require.Equal(t, []string{"1", "2"}, seqs(e.json(t, "outbox", "list", "--state", "paused")))
	require.Equal(t, "pending", e.json(t, "outbox", "show", "2")["state"])
}

func TestFailedFlagSparesHealthyMessages(t *testing.T) {
	in := inboxInEveryState(t)
	out := outboxInEveryState(t)
	require.Contains(t, in.run(t, "inbox", "give-up", "--all").stderr, "not retrying: 1 blocked message (number 6)")
	require.Equal(t, exitFailed, in.run(t, "inbox", "give-up", "6", "--failed", "--yes").code)
	require.Equal(t, "1 of 1 message marked as dead\n", in.ok(t, "inbox", "give-up", "--consumer", "billing", "--failed", "--yes"))
	require.Regexp(t, "^pending ", in.ok(t, "find", "m6"))

	in.ok(t, "inbox", "replay", "7", "--yes")
	in.ok(t, "inbox", "reschedule", "--id", "billing-0", "--in", "1h", "--yes")
	require.Contains(t, in.run(t, "inbox", "retry", "--all").stderr, "not retrying: 1 scheduled message")
	require.Equal(t, "0 of 0 messages retried\n", in.ok(t, "inbox", "retry", "--all", "--failed", "--yes"))

	require.Contains(t, out.run(t, "outbox", "retry", "--all").stderr, "not retrying: 2 scheduled messages (numbers 2, 8)")
	require.Equal(t, "1 of 1 message queued for publishing\n", out.ok(t, "outbox", "retry", "--all", "--failed", "--yes"))
	require.Equal(t, "2 of 2 messages queued for publishing\n", out.ok(t, "outbox", "retry", "--all", "--yes"))
}

func TestEveryChangeIsAudited(t *testing.T) {
	in := inboxInEveryState(t)
	out := outboxInEveryState(t)
	in.deadInbox(t, "mailing", 2)
	out.deadOutbox(t, "mail", 2)

	for _, c := range []struct{ action, target, more string }{
		{"inbox retry", "5", ""}, {"inbox give-up", "--consumer=billing --failed=true", ""}, {"inbox replay", "7", ""},
		{"inbox edit", "8", "--by alice --metadata card=4111"}, {"inbox discard", "9", ""}, {"inbox purge", "--dead=1ms", ""},
		{"outbox retry", "2", ""}, {"outbox requeue", "5", ""}, {"outbox edit", "9", "--by alice --metadata card=4111"},
		{"outbox discard", "--topic=mail", ""}, {"outbox republish", "6", ""}, {"outbox purge", "--dead=1d", ""},
	} {
		args := strings.Fields(c.action + " " + c.target + " " + c.more)
		e := map[string]environment{"inbox": in, "outbox": out}[args[0]]
		require.NotContains(t, e.run(t, args...).stderr, "audit:", "not confirmed")
		r := e.run(t, append(args, "--yes", "--dsn", e["WATERMILL_INBOX_DSN"])...)
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Contains(t, r.stderr, fmt.Sprintf("action=%q target=%q count=", c.action, c.target))
	}

	require.Regexp(t, `action="migrate down" target="version \d+ to 3"`, in.run(t, "migrate", "down", "--to", "3", "--yes").stderr)
	require.Contains(t, in.run(t, "migrate", "up").stderr, `action="migrate up" target="version 3 to `)
	require.NotContains(t, in.run(t, "migrate", "up").stderr, "audit:")
	require.Regexp(t, `action="migrate down" target="version \d+ to 0"`, in.run(t, "migrate", "down", "--all", "--yes").stderr)
}

func TestF8_RepublishSelectsByTime(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", outboxstore.MaxPage+4)
	e.exec(t, `UPDATE outbox_messages SET state = 'forwarded', attempt = 1, finished_at = due_at - (seq = 2) * 7200000000 WHERE seq > 1`)
	e.ok(t, "outbox", "edit", "1", "--metadata", "k=v", "--by", "alice", "--yes")
	e.ok(t, "erase", "--id", "orders-2", "--yes")
	e.exec(t, `UPDATE outbox_messages SET state = 'canceled' WHERE seq = 100`)
	republish := func(args string) result { return e.run(t, strings.Fields("outbox republish --yes "+args)...) }

	for _, args := range []string{"", "--topic orders", "4 --since 1h", "4 --topic orders", "--since 0", "--since soon", "--since 1h --topic=", "--since 2020-01-01T10:00"} {
		require.Equal(t, exitUsage, republish(args).code, args)
	}
	require.Contains(t, republish("3").stderr, "Message 3 is published, but its data was erased")
	require.Contains(t, republish("--since 1h --topic other").stdout, "0 of 0")
	require.Contains(t, republish("--since 1h").stdout, "1000 of 1000")
	require.Regexp(t, `orders-3 .*\n.*orders-4 .*\n.*orders-5 `, e.ok(t, "outbox", "list", "--state", "pending", "--limit", "3"))
	require.Equal(t, []string{"2", "3"}, seqs(e.json(t, "outbox", "list", "--state", "published")))
	require.Contains(t, republish("--since 2020-01-01T10:00:00Z --topic orders").stdout, "1 of 1")
}

func TestInboxListOfARareStateSkipsProcessedRows(t *testing.T) {
	e := inboxInEveryState(t)
	e.ok(t, "inbox", "cancel", "2", "--yes")
	e.ok(t, "inbox", "edit", "7", "--without", "k", "--by", "alice", "--yes")
	e.exec(t, "UPDATE inbox_stored SET rejections = 'unreadable' WHERE seq = 4")
	for state, seq := range map[string]string{"canceled": "2", "running": "3", "blocked": "6", "edited": "8"} {
		require.Equal(t, []string{seq}, seqs(e.json(t, "inbox", "list", "--state", state)), state)
	}
}
