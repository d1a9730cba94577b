package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxInEveryState stores these rows: 1 pending, 2 scheduled, 3 running, 4 retrying, 5 dead,
// 6 published, 7 running after a rejection, and 8 delayed without a counted rejection.
func outboxInEveryState(t *testing.T) environment {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for i := 1; i <= 8; i++ {
			_, err := db.Outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(fmt.Sprint("m", i), nil)})
			require.NoError(t, err)
		}
	})

	e.exec(t, `UPDATE outbox_messages SET due_at = due_at + 3600000000 WHERE seq IN (2, 4, 8);
		UPDATE outbox_messages SET attempt = 1 WHERE seq > 2;
		UPDATE outbox_messages SET rejections = 1, last_error = 'no route' WHERE seq IN (4, 5, 7);
		UPDATE outbox_messages SET state = 'leased', lease_owner = 'f', lease_token = 'r', lease_until = due_at + 60000000 WHERE seq IN (3, 7);
		UPDATE outbox_messages SET state = 'dead', finished_at = due_at WHERE seq = 5;
		UPDATE outbox_messages SET state = 'forwarded', finished_at = due_at WHERE seq = 6`)

	return e
}

// inboxInEveryState stores these rows: 1 pending, 2 scheduled, 3 running, 4 processed, 5 retrying,
// 6 blocked behind 5, and 7 dead. The message "redelivered" is retrying without a row.
func inboxInEveryState(t *testing.T) environment {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for i := 1; i <= 4; i++ {
			accepted := outboxstore.Envelope{Message: message.NewMessage(fmt.Sprint("m", i), nil)}
			_, err := db.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: accepted})
			require.NoError(t, err)
		}

		p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "m5"}, UUID: "m5", Topic: "orders", OrderingKey: "k", Error: "timeout"}
		_, _, err := inboxtest.Protocol(db.Inbox).Postpone(t.Context(), p, func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
		p.Key.MessageID = "m6"
		p.UUID = "m6"
		p.Error = ""
		_, _, err = inboxtest.Protocol(db.Inbox).Behind(t.Context(), p)
		require.NoError(t, err)

		_, err = inboxtest.Protocol(db.Inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "redelivered", Topic: "orders", Error: "timeout"})
		require.NoError(t, err)
	})

	e.deadInbox(t, "billing", 1)
	e.exec(t, `UPDATE inbox_stored SET due_at = due_at + 3600000000 WHERE seq = 2;
		UPDATE inbox_stored SET state = 'leased', lease_owner = 's', lease_token = 'r', lease_until = due_at + 60000000 WHERE seq = 3;
		UPDATE inbox_stored SET state = 'processed', finished_at = due_at WHERE seq = 4`)

	return e
}

func TestOutboxUsesStandardStateNames(t *testing.T) {
	e := outboxInEveryState(t)
	list := e.ok(t, "outbox", "list")
	require.NotContains(t, list, "SINCE")

	for i, want := range []struct{ state, time, json string }{
		{"pending", "due at", "pending"}, {"scheduled", "due at", "pending"}, {"running", "leased until", "leased"},
		{"retrying", "due at", "pending"}, {"dead", "died at", "dead"}, {"published", "published at", "forwarded"},
		{"running", "leased until", "leased"}, {"scheduled", "due at", "pending"},
	} {
		seq := fmt.Sprint(i + 1)
		require.Regexp(t, `(?m)^`+seq+` +`+want.state+` .* `+want.time+` \d{4}-`, list)
		require.Regexp(t, `(?m)^state: +`+want.state+`$`, e.ok(t, "outbox", "show", seq))
		require.Equal(t, want.json, e.json(t, "outbox", "show", seq)["state"])
	}
}

func TestOutboxListAcceptsStandardStateNames(t *testing.T) {
	e := outboxInEveryState(t)
	for state, want := range map[string][]string{
		"scheduled": {"2", "8"}, "Running": {"3", "7"}, "RETRYING": {"4", "7"}, "published": {"6"}, "Dead": {"5"},
		"pending": {"1", "2", "4", "8"}, "leased": {"3", "7"}, "forwarded": {"6"},
	} {
		require.Equal(t, want, seqs(e.json(t, "outbox", "list", "--state", state)), state)
	}

	require.Equal(t, []string{"7"}, seqs(e.json(t, "outbox", "list", "--state", "retrying", "--after", "4", "--limit", "1")))
	require.JSONEq(t, `{"messages": []}`, e.ok(t, "outbox", "list", "--state", "retrying", "--topic", "other", "--json"))

	r := e.run(t, "outbox", "list", "--state", "processed")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "pending, blocked, paused, scheduled, running, retrying, dead, published, canceled, edited or any")
	require.Contains(t, r.stderr, "use --state published")
}

func TestOutboxListFindsScheduledMessagesBehindAFullPage(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", outboxstore.MaxPage+2)
	e.exec(t, `UPDATE outbox_messages SET state = 'pending', finished_at = NULL, due_at = due_at + (seq = 1002) * 3600000000`)
	require.Equal(t, []string{"1002"}, seqs(e.json(t, "outbox", "list", "--state", "scheduled")))
}

func TestInboxListsEveryRetryingMessage(t *testing.T) {
	e := inboxInEveryState(t)
	list := func(args ...string) (found []string) {
		for _, m := range e.json(t, append([]string{"inbox", "list", "--state"}, args...)...)["messages"].([]any) {
			found = append(found, fmt.Sprint(m.(map[string]any)["message_id"], " ", m.(map[string]any)["state"]))
		}
		return found
	}
	require.Equal(t, []string{"m5 waiting", "redelivered failing"}, list("Retrying"))
	require.Equal(t, []string{"m5 waiting"}, list("retrying", "--limit", "1"))
	require.Equal(t, []string{"redelivered failing"}, list("retrying", "--limit", "1", "--after", "5"))
	require.Empty(t, list("retrying", "--consumer", "other"))
	require.Equal(t, []string{"m5 waiting", "m6 waiting"}, list("waiting"))
	require.ElementsMatch(t, []string{"m5 failing", "redelivered failing"}, list("failing"))

	require.Regexp(t, `(?m)^5 +retrying .*\n- +retrying +billing +orders +redelivered +1 +- +timeout$`, e.ok(t, "inbox", "list", "--state", "retrying"))
	require.Regexp(t, `(?m)^6 +blocked `, e.ok(t, "inbox", "list", "--state", "waiting"))
	require.Regexp(t, `(?m)^state: +retrying$`, e.ok(t, "inbox", "show", "5"))

	r := e.run(t, "inbox", "list", "--state", "published")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "watermill-inbox outbox list")
}

func TestHeadingsDescribeTheirValues(t *testing.T) {
	outbox := outboxInEveryState(t)
	require.Regexp(t, `PENDING\+SCHEDULED\+RETRYING +RUNNING +DEAD +OLDEST AGE\noutbox +4 +2 +1 `, outbox.ok(t, "stats"))
	require.Regexp(t, `DEAD +RETRYING .*\n1 +1 +outbox topic orders +- +- `, outbox.ok(t, "failures"), "rejection times are not recorded")
	require.Regexp(t, `PENDING\+SCHEDULED +RUNNING +DEAD +RETRYING\+BLOCKED\nbilling +2 +1 +1 +2\n`, inboxInEveryState(t).ok(t, "stats"))
}

func TestUnchangedRowsAreReportedWithTheirState(t *testing.T) {
	environments := map[string]environment{"inbox": inboxInEveryState(t), "outbox": outboxInEveryState(t)}
	for line, want := range map[string]string{
		"outbox discard 2":             "Message 2 is scheduled, not dead; nothing was deleted.",
		"outbox discard 9999":          "Message 9999 was not found.",
		"outbox requeue 6 3 6":         "Message 3 is running, not dead; nothing was requeued.\nMessage 6 is published, not dead; nothing was requeued.",
		"outbox retry 1":               "Message 1 is pending and already due; nothing was queued for publishing.",
		"outbox retry 5":               "Message 5 is dead, not scheduled or retrying; nothing was queued for publishing.",
		"outbox edit 4 --without k":    "Message 4 is retrying, not dead; nothing was edited.",
		"outbox edit 9999 --without k": "Message 9999 was not found.",
		"inbox discard 1":              "Message 1 is pending, not dead; nothing was deleted.",
		"inbox discard 2":              "Message 2 is scheduled, not dead; nothing was deleted.",
		"inbox discard 9999":           "Message 9999 was not found.",
		"inbox replay 3":               "Message 3 is running, not dead; nothing was replayed.",
		"inbox replay 4":               "Message 4 is processed, not dead; nothing was replayed.",
		"inbox replay 5":               "Message 5 is retrying, not dead; nothing was replayed.",
		"inbox retry 2":                "Message 2 is scheduled, not retrying; nothing was retried.",
		"inbox retry 6":                "Message 6 is blocked and already due; nothing was retried.",
		"inbox give-up 7":              "Message 7 is dead, not retrying; nothing was marked as dead.",
		"inbox edit 2 --without k":     "Message 2 is scheduled, not dead; nothing was edited.",
	} {
		args := strings.Fields(line)
		r := environments[args[0]].run(t, append(args, "--yes")...)
		require.Equal(t, exitFailed, r.code, line)
		require.Contains(t, r.stderr, want+"\n", line)
		require.NotContains(t, r.stderr, "This will", line)
		require.NotContains(t, r.stdout, "dead message", line)
	}

	in := environments["inbox"]
	out := environments["outbox"]
	require.JSONEq(t, `{"asked": 2, "changed": 0}`, out.run(t, "outbox", "requeue", "6", "3", "6", "--yes", "--json").stdout)
	require.Equal(t, exitUsage, out.run(t, "outbox", "discard", "2").code, "--yes is missing")
	require.Equal(t, result{exitFailed, "", "Message 9999 was not found.\n" + renumbered}, in.run(t, "inbox", "show", "9999"))
	require.Equal(t, result{exitFailed, "", "Message 9999 was not found.\n" + renumbered}, out.run(t, "outbox", "show", "9999"))
}

func TestConfirmationNamesOnlyTheRowsThatWillChange(t *testing.T) {
	e := outboxInEveryState(t)
	e["USER"] = "alice"
	r := e.run(t, "outbox", "discard", "2", "5", "9999", "--yes")
	_, at, _ := strings.Cut(r.stderr, " time=")

	_, err := time.Parse(time.RFC3339+"\n", at)
	require.NoError(t, err)
	path, err := filepath.EvalSymlinks(e["WATERMILL_INBOX_DSN"])
	require.NoError(t, err)

	require.Equal(t, result{exitOK, "1 of 3 messages deleted\n", "Message 2 is scheduled, not dead; it will not be deleted.\n" +
		"Message 9999 was not found.\nTo withdraw a pending or scheduled message, run: watermill-inbox outbox cancel NUMBER\n" + renumbered +
		fmt.Sprintf("SQLite database %q.\n", path) + "This will permanently delete 1 dead message (number 5).\n" +
		`audit: user="alice" action="outbox discard" target="2 5 9999" count=1 time=` + at}, r)
	require.Contains(t, e.run(t, "outbox", "retry", "--all").stderr, "publish 2 scheduled and 1 retrying messages (numbers 2, 4, 8) ahead of schedule")
	require.Contains(t, inboxInEveryState(t).run(t, "inbox", "give-up", "--all").stderr, "mark 1 retrying and 1 blocked messages (numbers 5, 6) as dead")
}

// lateAnswer calls a function while the prompt is open, and then answers yes.
type lateAnswer func()

func (meanwhile lateAnswer) Read(p []byte) (int, error) {
	meanwhile()
	return copy(p, "yes\n"), io.EOF
}

func TestRowsThatChangeDuringThePrompt(t *testing.T) {
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"2", "5"}, exitFailed, "Message 5 is published, not dead; it was not deleted."},
		{[]string{"2", "5", "8"}, exitOK, "Message 5 is published, not dead; it was not deleted."},
		{[]string{"2", "6", "8"}, exitOK, "Another process changed 1 message before this command did."},
	} {
		e := outboxInEveryState(t)
		e.exec(t, `UPDATE outbox_messages SET state = 'dead', finished_at = due_at, last_error = 'x' WHERE seq IN (6, 8)`)
		var stderr bytes.Buffer

		app := &cli.App{StdinIsTerminal: true, Stdout: io.Discard, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}
		app.Stdin = lateAnswer(func() {
			e.exec(t, `UPDATE outbox_messages SET state = 'dead', finished_at = due_at, last_error = 'x' WHERE seq = 2;
				UPDATE outbox_messages SET state = 'forwarded' WHERE seq = 5;
				DELETE FROM outbox_messages WHERE seq = 6`)
		})

		require.Equal(t, c.code, run(t.Context(), app, append([]string{"outbox", "discard"}, c.args...)))
		require.Contains(t, stderr.String(), c.want)
		require.Equal(t, "dead", e.json(t, "outbox", "show", "2")["state"], "it died after the prompt, so it was not confirmed")
	}
}

func TestReplayExplainsADuplicate(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for _, id := range []string{"same key", "redelivered", "other"} {
			require.NoError(t, inboxtest.Protocol(db.Inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: id, IdempotencyKey: id, Topic: "orders", Error: "x"}))
		}

		for _, key := range []inbox.Key{{MessageID: "later", IdempotencyKey: "same key"}, {MessageID: "redelivered"}} {
			key.Consumer = "billing"
			require.NoError(t, db.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
				_, err := db.Inbox.TryBegin(ctx, key)
				return err
			}))
		}
	})

	r := e.run(t, "inbox", "replay", "1", "2", "3", "--yes")
	require.Equal(t, "1 of 3 messages replayed\n", r.stdout)
	require.Contains(t, r.stderr, "Message 1 is still dead; it was not replayed.\nA dead message cannot be replayed while")
	require.Contains(t, r.stderr, "Message 2 is processed, not dead")
	require.Contains(t, e.run(t, "inbox", "edit", "1", "--without", "k", "--yes").stderr, "Message 1 is still dead; it was not edited and replayed.")
	require.Equal(t, "1 of 1 message deleted\n", e.ok(t, "inbox", "discard", "2", "--yes"), "the obsolete copy can still be deleted")
}

func TestShowIndentsAMultilineError(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)
	e.deadOutbox(t, "orders", 1)
	for box, table := range map[string]string{"inbox": "inbox_stored", "outbox": "outbox_messages"} {
		e.exec(t, "UPDATE "+table+" SET last_error = 'panic: boom\r\nstate: fine\n\tmain.go:7\x1b\n'")
		require.Regexp(t, `\nlast error: +panic: boom\n {12,}state: fine\n {12,}\tmain.go:7\x{FFFD}\n$`, e.ok(t, box, "show", "1"))
		require.Contains(t, e.ok(t, box, "list"), "panic: boom state: fine  main.go:7")
	}
}

const renumbered = "A message gets a new number when it is replayed or requeued. To look it up by message ID, run: watermill-inbox find ID\n"

func TestMissingNumberExplainsRenumbering(t *testing.T) {
	e := outboxInEveryState(t)
	for _, line := range []string{
		"inbox replay 98 99", "inbox discard 99", "inbox edit 99 --without k",
		"outbox requeue 98 99", "outbox discard 99", "outbox edit 99 --without k",
	} {
		r := e.run(t, append(strings.Fields(line), "--yes")...)
		require.Equal(t, exitFailed, r.code, line)
		require.Contains(t, r.stderr, "Message 99 was not found.\n"+renumbered, line)
		require.Equal(t, 1, strings.Count(r.stderr, renumbered), line)
	}

	require.NotContains(t, e.run(t, "outbox", "requeue", "1", "--yes").stderr, renumbered, "the message exists")
}

func TestBlockedAcceptedMessage(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for _, id := range []string{"failed", "blocked"} {
			accepted := outboxstore.Envelope{Message: message.NewMessage(id, nil), OrderingKey: "k"}
			_, err := db.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: accepted})
			require.NoError(t, err)
		}
	})

	e.exec(t, `UPDATE inbox_stored SET attempt = 1, rejections = 1, last_error = 'timeout', due_at = due_at + 3600000000 WHERE seq = 1`)
	require.Regexp(t, `RETRYING\+BLOCKED\nbilling +1 +0 +0 +1\n`, e.ok(t, "stats"))
	require.Equal(t, []string{"1"}, seqs(e.json(t, "inbox", "list", "--state", "waiting")))
	require.Contains(t, e.run(t, "inbox", "give-up", "2", "--yes").stderr, "Message 2 is blocked, not retrying; nothing was marked as dead.")
}
