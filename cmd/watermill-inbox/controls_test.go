package main

import (
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// schedule stores a message of tenant acme per ID in both boxes, with name as its consumer and topic.
func (e environment) schedule(t *testing.T, name string, ids ...string) {
	t.Helper()

	e.use(t, func(db *database.DB) {
		for _, id := range ids {
			envelope := outboxstore.Envelope{Topic: name, Tenant: "acme", Message: message.NewMessage(id, []byte("secret body")), DueAt: time.Now().Add(time.Hour)}
			_, err := db.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: name, Envelope: envelope})
			require.NoError(t, err)
			_, err = db.Outbox.AppendOwn(t.Context(), envelope)
			require.NoError(t, err)
		}
	})
}

// expect runs a command line, and checks its exit code and that its output contains each text.
func (e environment) expect(t *testing.T, line string, code int, texts ...string) result {
	t.Helper()
	r := e.run(t, strings.Fields(line)...)
	require.Equal(t, code, r.code, "%s: %s", line, r.stderr)
	for _, text := range texts {
		require.Contains(t, r.stderr+r.stdout, text, line)
	}
	return r
}

func TestF1_F2_PauseAndResume(t *testing.T) {
	e := migrated(t)
	e["USER"] = "alice"
	e.schedule(t, "shop/billing", "a")
	e.schedule(t, "orders.eu", "a")

	e.expect(t, "inbox pause shop/billing", exitUsage, "--yes is required")
	require.NotContains(t, e.json(t, "stats"), "pauses")
	r := e.expect(t, "inbox pause shop/billing --reason outage -y", exitOK, "within 5 seconds",
		`audit: user="alice" action="inbox pause" target="shop/billing" count=1`)
	require.NotContains(t, r.stderr, "WARNING")
	e.expect(t, "inbox pause shop/billing --reason other -y", exitOK, "already paused", "outage", "count=0")
	e.expect(t, "check", exitOK, "and is paused")
	e.expect(t, "inbox pause Biling -y", exitOK, "WARNING", `Did you mean "shop/billing"?`, "has no messages for this consumer")
	require.Regexp(t, `inbox +Biling +20\S+Z +alice *\ninbox +shop/billing +20\S+Z +alice +outage`, e.ok(t, "stats"))
	require.Len(t, e.json(t, "stats", "--consumer", "Biling")["pauses"], 1)

	e.expect(t, "inbox resume billing -y", exitFailed, "no pause named", "shop/billing")
	e.expect(t, "inbox resume shop/billing", exitUsage)
	e.expect(t, "inbox resume shop/billing -y", exitOK, `action="inbox resume"`)
	e.expect(t, "inbox resume Biling -y", exitOK, "no consumer is paused")

	e.schedule(t, "billing", "b")
	e.expect(t, "inbox pause billing -y", exitOK, `does not stop "shop/billing"`)
	e.expect(t, "inbox resume billing -y", exitOK)

	require.NotContains(t, e.json(t, "outbox", "pause", "orders.*", "-y"), "unknown")
	require.Equal(t, []any{"orders.eu"}, e.json(t, "outbox", "pause", "orders", "-y")["suggestions"])
	e.expect(t, "outbox pause orders.eu -y", exitOK)
	e.expect(t, "outbox resume orders.eu -y", exitOK, `stays paused, because the pause "orders.*" matches it`)
	require.Len(t, e.json(t, "stats")["pauses"], 2)
	e.expect(t, "outbox pause *.eu -y", exitUsage)
	e.expect(t, "outbox pause go.mod main.go -y", exitUsage, "quote")
}

func TestF3_CancelAndReschedule(t *testing.T) {
	for box, flag := range map[string]string{"inbox": " --consumer", "outbox": " --topic"} {
		t.Run(box, func(t *testing.T) {
			e := migrated(t)
			e.schedule(t, "billing", "a", "3", "shared") // numbers 1 to 3
			e.schedule(t, "mailing", "shared")

			e.expect(t, box+" discard 1 -y", exitFailed, box+" cancel NUMBER")
			e.expect(t, box+" cancel 1", exitUsage, "--yes is required")
			e.expect(t, box+" cancel 1 -y"+flag+" billing", exitUsage, "--id")
			e.expect(t, box+" cancel shared -y", exitUsage, "--id")
			e.expect(t, box+" cancel --id 3 --id shared -y", exitUsage, `"billing", "mailing"`)
			e.expect(t, box+" cancel 3 -y", exitUsage, `both a message ID and the number of the message with ID "shared"`)
			e.expect(t, box+" cancel --id 3 -y"+flag+" mailing", exitFailed, `exists for "billing"`, "not found")
			e.expect(t, box+" cancel -y"+flag+" mailing --id 3"+flag+" billing --id a", exitUsage, "is repeated")
			require.NotContains(t, e.ok(t, "find", "3"), "canceled")

			e.expect(t, box+" cancel 1 99 -y", exitFailed, `number 1 (ID "a"): canceled`, "number 99: not found", "1 of 2 messages canceled", `target="billing a" count=1`)
			e.expect(t, box+" cancel --id a -y", exitOK, "already canceled", "0 of 1 message canceled")
			e.expect(t, box+" reschedule 1 --in 1h -y", exitFailed, "too late; canceled")
			require.Contains(t, e.ok(t, "find", "a"), "canceled")
			r := e.run(t, box, "show", "1")
			require.Regexp(t, `(state: +|is )canceled`, r.stdout+r.stderr)

			e.expect(t, box+" reschedule --id shared --at 2100-01-02T04:00+01:00 -y"+flag+" mailing", exitOK, "due at 2100-01-02T03:00:00Z")
			require.Equal(t, 1, strings.Count(e.ok(t, "find", "shared"), "2100-01-02T03:00:00Z"))
			due, err := time.Parse(time.RFC3339, e.json(t, box, "reschedule", "2", "--in", "7d", "-y")["due_at"].(string))
			require.NoError(t, err)
			require.WithinDuration(t, time.Now().Add(7*24*time.Hour), due, time.Hour)
			e.expect(t, box+" reschedule 2 --at 2020-01-01t00:00:00z -y", exitOK, "due immediately", "rescheduled; pending")
			e.expect(t, box+" reschedule 2 --at 2100-01-02T03:00:00 -y", exitUsage, "has no time zone")
			e.expect(t, box+" reschedule 2 -y", exitUsage, "either --at or --in")
		})
	}
}

// The original of an edited message has the ID of the edited message, which must stay unchanged.
func TestF3_CancelRefusesDeadMessagesAndOriginals(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)
	e.deadOutbox(t, "orders", 1)

	for box, id := range map[string]string{"inbox": "billing-0", "outbox": "orders-0"} {
		e.expect(t, box+" cancel 1 -y", exitFailed, "too late; dead")
		e.expect(t, box+" edit 1 --metadata k=w --by alice -y", exitOK)

		original := ""
		for line := range strings.Lines(e.ok(t, "find", id)) {
			if _, number, found := strings.Cut(line, "the original is #"); found {
				original = strings.TrimSpace(number)
			}
		}

		e.expect(t, box+" cancel -y "+original, exitFailed, "original version")
		require.NotContains(t, e.ok(t, "find", id), "canceled")

		e.expect(t, "erase -y --id "+id, exitOK, box+": erased 2 messages")
		e.expect(t, box+" show --raw "+original, exitFailed, "its data was erased")
		require.Equal(t, true, e.json(t, box, "show", original)["erased"])
	}
}

func TestF5_Erase(t *testing.T) {
	e := migrated(t)
	e.schedule(t, "billing", "a", "b", "c")

	remaining := func() []any {
		counts := e.json(t, "erase", "--tenant", "acme", "--dry-run")
		return []any{counts["inbox"].(map[string]any)["messages"], counts["outbox"].(map[string]any)["messages"]}
	}

	e.expect(t, "erase --tenant acme", exitUsage, "cancels 6 unfinished or dead messages", "inbox: would erase 3 messages", "--yes is required")
	e.expect(t, "erase --consumer billing -y", exitUsage, "--id or --tenant")
	e.expect(t, "erase --tenant acme --consumer= -y", exitUsage, "--consumer is empty")
	e.expect(t, "erase --id a --id b -y", exitUsage, "--id is repeated")
	e.expect(t, "erase --id 1 -y", exitFailed, "not a number")

	e.expect(t, "erase --tenant Acme -y", exitOK, `Nothing matched tenant "Acme"`, "letter case and spaces")
	require.Equal(t, []any{3.0, 3.0}, remaining())

	e.expect(t, "erase --id a --consumer billing -y", exitOK, "outbox is not included", `action="erase" target="id=a consumer=billing" count=1`)
	require.Equal(t, []any{2.0, 3.0}, remaining())

	e.expect(t, "erase --id a --topic billing -y", exitOK, "inbox is not included")
	e.expect(t, "erase --id a -y", exitOK, "no data to erase")
	require.Equal(t, []any{2.0, 2.0}, remaining())

	e.expect(t, "find a --json", exitOK, `"erased": true`, `"state": "canceled"`)
	e.expect(t, "outbox list --state canceled", exitOK, "canceled, erased", "canceled at")
	require.Empty(t, seqs(e.json(t, "outbox", "list", "--state", "published")))
	require.Equal(t, "canceled", e.json(t, "outbox", "show", "1")["state"])

	for _, box := range []string{"inbox", "outbox"} {
		require.Empty(t, e.expect(t, box+" show 1 --raw", exitFailed, "is canceled, and its data was erased").stdout)
	}

	e.exec(t, `CREATE TRIGGER broken BEFORE UPDATE ON outbox_messages BEGIN SELECT RAISE(ABORT, 'out of order'); END`)
	r := e.expect(t, "erase --tenant acme -y --json", exitFailed, "incomplete", "out of order", "count=2")
	partial := decode(t, r.stdout)
	require.Equal(t, false, partial["complete"])
	require.Equal(t, map[string]any{"messages": 2.0, "canceled": 2.0, "errors": 0.0}, partial["inbox"])

	e.exec(t, `DROP TRIGGER broken`)
	e.expect(t, "erase --tenant acme -y", exitOK, "outbox: erased 2 messages")
	require.Equal(t, []any{0.0, 0.0}, remaining())
}
