package console_test

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// every creates messages in each state of the inbox and the outbox.
func (b *bench) every(t *testing.T) {
	t.Helper()

	for i := range 3 {
		b.die(t, "billing", fmt.Sprint("dead-", i), fmt.Sprintf("order %d: rate is missing", i))
	}

	_, err := inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "mailing", MessageID: "failing", Topic: "orders", Error: "no server"})
	require.NoError(t, err)
	_, _, err = inboxtest.Protocol(b.inbox).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: "mailing", MessageID: "retried"}, UUID: "retried", Topic: "orders", Error: "no server"},
		func(int) time.Duration { return time.Hour })
	require.NoError(t, err)

	for id, due := range map[string]time.Time{"accepted": {}, "later": time.Now().Add(time.Hour)} {
		e := inboxstore.Envelope{Consumer: "billing", Topic: "orders", Message: message.NewMessage(id, []byte("{}")), DueAt: due}
		_, err = b.inbox.AcceptOwn(t.Context(), e)
		require.NoError(t, err)
	}

	require.NoError(t, b.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := b.inbox.TryBegin(ctx, inbox.Key{Consumer: "auditing", MessageID: "handled"})
		return err
	}))

	for _, id := range []string{"refused", "published", "held", "staged"} {
		b.stage(t, "orders", id)
		if id == "staged" {
			break
		}

		claimed, err := b.outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Hour})
		require.NoError(t, err)
		require.Len(t, claimed, 1)

		switch id {
		case "refused":
			_, err = queuetest.Of(b.outbox).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no exchange", Allowed: 1}})
		case "published":
			_, err = b.outbox.Complete(t.Context(), []outboxstore.Lease{claimed[0].Lease}, true)
		}
		require.NoError(t, err)
	}

	e := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("tomorrow", nil), DueAt: time.Now().Add(24 * time.Hour)}
	_, err = b.outbox.AppendOwn(t.Context(), e)
	require.NoError(t, err)
}

// E1: each list shows the messages of its state, and no others.
func TestE1_EveryStateIsListed(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.every(t)

		for path, want := range map[string][]string{
			"inbox": {"dead-0", "dead-1", "dead-2"}, "inbox?state=dead&consumer=mailing": nil, "inbox?state=dead&error=order+1": {"dead-1"},
			"inbox?state=dead&group=" + url.QueryEscape("order #: rate is missing"): {"dead-0", "dead-1", "dead-2"}, "inbox?state=dead&group=x": nil,
			"inbox?state=dead&older=1h": nil, "inbox?state=dead&topic=orders": {"dead-0", "dead-1", "dead-2"},
			"inbox?state=retrying": {"failing", "retried"}, "inbox?state=pending": {"accepted"}, "inbox?state=scheduled": {"later"},
			"inbox?state=running": nil, "inbox?state=processed": {"handled"},
			"outbox": {"refused"}, "outbox?state=pending": {"staged"}, "outbox?state=scheduled": {"tomorrow"}, "outbox?state=running": {"held"},
			"outbox?state=published": {"published"}, "outbox?state=published&topic=other": nil,
		} {
			page := b.get(t, path, http.StatusOK)
			for _, id := range []string{"dead-0", "dead-1", "dead-2", "failing", "retried", "accepted", "later", "handled", "refused", "staged", "tomorrow", "held", "published"} {
				require.Equal(t, strings.Contains(strings.Join(want, " "), id), strings.Contains(page, "find?id="+id+`"`), "%s: %s", path, id)
			}
		}

		page := b.get(t, "", http.StatusOK)
		for _, part := range []string{"order #: rate is missing", "no exchange", "auditing", "mailing", ">Outbox</a></th>"} {
			require.Contains(t, page, part)
		}

		require.Contains(t, b.get(t, "failures?consumer=mailing", http.StatusOK), "no server")
		require.NotContains(t, b.get(t, "failures?consumer=mailing", http.StatusOK), "rate is missing")
		require.Contains(t, b.get(t, "find?id=handled", http.StatusOK), `processed</span> by consumer auditing <span class="moment"`)
		require.Contains(t, b.get(t, "find?id=unknown", http.StatusOK), "Nothing found.")

		for _, path := range []string{"inbox?state=lost", "inbox?older=soon", "inbox?after=x", "inbox?consumer=%00", "find?id=%00"} {
			b.get(t, path, http.StatusBadRequest)
		}

		b.get(t, "nowhere", http.StatusNotFound)
		b.get(t, "inbox/99", http.StatusNotFound)
		b.get(t, "outbox/x", http.StatusNotFound)
	})
}

// Pagination skips no message, even if many messages have the same timestamp.
func TestE1_PagesFollowEachOther(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		for i := range 120 {
			b.die(t, "billing", fmt.Sprintf("m-%03d", i), fmt.Sprintf("error %d", i%2))
			b.stage(t, "orders", fmt.Sprintf("m-%03d", i))
			_, err := inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "mailing", MessageID: fmt.Sprintf("m-%03d", i), Topic: "orders", Error: fmt.Sprintf("error %d", i%2)})
			require.NoError(t, err)

			require.NoError(t, b.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
				_, err := b.inbox.TryBegin(ctx, inbox.Key{Consumer: "auditing", MessageID: fmt.Sprintf("m-%03d", i)})
				return err
			}))
		}

		for _, statement := range []string{
			`UPDATE inbox_stored SET finished_at = (SELECT min(finished_at) FROM inbox_stored)`, `UPDATE inbox_failures SET last_failed_at = (SELECT min(last_failed_at) FROM inbox_failures)`,
			`UPDATE inbox_messages SET recorded_at = (SELECT min(recorded_at) FROM inbox_messages)`,
		} {
			_, err := b.db.Exec(statement)
			require.NoError(t, err)
		}

		next := regexp.MustCompile(`rel="next" href="\./([^"]+)"`)
		for _, list := range []string{"inbox", "inbox?group=error+%23%23", "outbox?state=pending", "inbox?state=retrying", "inbox?state=processed", "inbox?state=processed&consumer=auditing"} {
			seen := map[string]bool{}
			for path := list; path != ""; {
				page := b.get(t, path, http.StatusOK)
				for _, found := range regexp.MustCompile(`find\?id=(m-\d+)"`).FindAllStringSubmatch(page, -1) {
					require.False(t, seen[found[1]], "%s twice in %s", found[1], list)
					seen[found[1]] = true
				}

				path = ""
				if more := next.FindStringSubmatch(page); more != nil {
					path = html.UnescapeString(more[1])
				}
			}

			require.Len(t, seen, 120, list)
		}
	})
}

// An action can change one message, the selected messages or all matches. Each change is logged.
func TestE2_Changes(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.every(t)
		rows, err := b.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		seq := fmt.Sprint(rows[0].Seq)

		page := b.post(t, "change", http.StatusOK, "box", "inbox", "action", "replay", "seq", seq, "seq", "99999")
		require.Contains(t, page, "<strong>1</strong> of <strong>2</strong> messages replayed")
		require.Contains(t, page, "Message 99999 was not found.")
		require.Equal(t, 1, b.log.Count("info", "user=ann", "action=replay", "asked=2", "changed=1", "numbers=["+seq), b.log)

		group := url.QueryEscape("order #: rate is missing")
		question := b.get(t, "confirm?box=inbox&action=discard&all=1&consumer=billing&group="+group, http.StatusOK)
		require.Contains(t, question, "Discard <strong>2</strong> messages")

		b.die(t, "billing", "dead-9", "order 9: rate is missing") // after the confirmation page was shown
		answer := []string{}
		for _, field := range regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)">`).FindAllStringSubmatch(question, -1) {
			answer = append(answer, field[1], html.UnescapeString(field[2]))
		}

		require.Contains(t, b.post(t, "change", http.StatusOK, answer...), "<strong>2</strong> of <strong>2</strong> messages discarded")
		rows, err = b.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, rows, 1, "what has died since was in nobody's mind")

		b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "discard", "all", "1")
		b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "discard", "all", "1", "count", "101", "typed", "100")
		b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "replay")
		b.post(t, "change", http.StatusBadRequest, "box", "nothing", "action", "replay", "all", "1")
		require.Contains(t, b.post(t, "change", http.StatusOK, "box", "inbox", "state", "retrying", "action", "retry", "all", "1"), "<strong>1</strong> of <strong>1</strong> message queued for retry")
		require.Contains(t, b.post(t, "change", http.StatusOK, "box", "outbox", "action", "replay", "all", "1"), "<strong>1</strong> of <strong>1</strong> message requeued")
	})
}

// The server rejects unauthorized and cross-site requests. Hiding the buttons is not enough.
func TestE3_RightsAreAskedOnTheServer(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.die(t, "billing", "m", "no rate")
		b.access = console.ReadOnly

		for _, path := range []string{"", "inbox", "inbox/1"} {
			page := b.get(t, path, http.StatusOK)
			for _, part := range []string{"<button name=\"action\"", "action=replay", "action=discard", "&#34;order&#34;", "Metadata"} {
				require.NotContains(t, page, part, path)
			}
		}

		b.get(t, "inbox/1/payload", http.StatusForbidden)
		b.get(t, "confirm?box=inbox&action=discard&all=1", http.StatusForbidden)
		b.post(t, "change", http.StatusForbidden, "box", "inbox", "action", "replay", "all", "1")
		b.post(t, "change", http.StatusForbidden, "box", "inbox", "action", "discard", "all", "1", "count", "1")
		b.post(t, "inbox/1/edit", http.StatusForbidden, "payload", "x")
		b.access = console.Access{See: true, Replay: true}
		b.post(t, "change", http.StatusForbidden, "box", "inbox", "action", "discard", "all", "1", "count", "1")
		b.post(t, "inbox/1/edit", http.StatusForbidden, "payload", "x")
		b.access = console.Access{}

		for _, path := range []string{"", "inbox", "outbox", "failures", "find?id=m", "inbox/1", "nowhere"} {
			require.NotContains(t, b.get(t, path, http.StatusForbidden), "no rate")
		}

		b.access = console.Operator
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, b.address("change"), strings.NewReader("box=inbox&action=replay&all=1"))
		require.NoError(t, err)
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header.Set("Sec-Fetch-Site", "cross-site")
		b.ask(t, request, http.StatusForbidden)
		b.get(t, "change", http.StatusNotFound)

		rows, err := b.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, rows, 1)
	})
}

// Message content is escaped on every page.
func TestE4_MessagesStayText(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		const script = `"'><script>alert(1)</script><img src=x onerror=alert(1)>` + "\u202e"
		require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{
			Consumer: script, MessageID: script, Topic: script, Payload: []byte(`</textarea>` + script), Metadata: map[string]string{script: "</textarea>" + script},
			Error: script, Attempts: 3, Tenant: script, IdempotencyKey: script,
		}))

		b.stage(t, script, script)
		_, err := b.db.Exec(`UPDATE outbox_messages SET state = 'dead', last_error = 'x' || topic, finished_at = due_at`)
		require.NoError(t, err)

		id := url.QueryEscape(script)
		for _, path := range []string{
			"", "failures", "failures?consumer=" + id, "inbox", "inbox?error=" + id, "inbox/1", "outbox", "outbox/1", "find?id=" + id, "find?key=" + id + "&tenant=" + id,
			"confirm?box=inbox&action=discard&all=1&consumer=" + id, "confirm?box=outbox&action=replay&seq=1",
		} {
			page := b.get(t, path, http.StatusOK)
			require.Contains(t, page, "alert(1)", path)
			require.NotContains(t, page, "<script>", path)
			require.NotContains(t, page, "<img", path)
			shown := regexp.MustCompile(`(?s)value="[^"]*"|<textarea.*?</textarea>`).ReplaceAllString(page, "") // form fields must keep the exact text
			require.NotContains(t, shown, "\u202e", path)
		}

		response, err := b.server.Client().Get(b.address("inbox/1/payload"))
		require.NoError(t, err)
		defer response.Body.Close()

		require.Equal(t, "application/octet-stream", response.Header.Get("Content-Type"))
		require.Equal(t, `attachment; filename="inbox-1"`, response.Header.Get("Content-Disposition"))
		require.Contains(t, response.Header.Get("Content-Security-Policy"), "default-src 'none'")
		require.Equal(t, "no-store", response.Header.Get("Cache-Control"))
	})
}

// An edit in the console preserves unchanged content byte for byte.
func TestE5_EditedByThePage(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "m", Payload: []byte("a\nb"), Metadata: map[string]string{"k": "v"}, Error: "no rate"}))
		page := b.get(t, "inbox/1", http.StatusOK)
		require.Contains(t, page, "Edit and replay")
		require.Contains(t, b.post(t, "inbox/1/edit", http.StatusBadRequest, "payload", "a\r\nb", "metadata", `{ "k": "v" }`), "the payload and the metadata are unchanged")
		require.Contains(t, b.post(t, "inbox/1/edit", http.StatusBadRequest, "metadata", `[]`), "JSON object")
		require.Contains(t, b.post(t, "inbox/1/edit", http.StatusOK, "payload", "a\r\nc", "metadata", `{ "k": "v" }`), "was edited and replayed")
		require.Equal(t, 1, b.log.Count("info", "edited", "user=ann", "message_uuid=m", "changed=1", "payload=true", "metadata=false"), b.log)

		found, err := b.inbox.Find(t.Context(), inbox.Lookup{MessageID: "m"})
		require.NoError(t, err)
		require.Len(t, found, 2)

		for _, f := range found {
			want := map[inbox.State]string{inbox.StateAccepted: "a\nc", inbox.StateEdited: "a\nb"}[f.State]
			response, err := b.server.Client().Get(b.address(fmt.Sprintf("inbox/%d/payload", f.Seq)))
			require.NoError(t, err)
			body := make([]byte, 10)
			n, _ := response.Body.Read(body)

			require.NoError(t, response.Body.Close())
			require.Equal(t, want, string(body[:n]))
		}

		require.Contains(t, b.get(t, "find?id=m", http.StatusOK), `edited</span> for consumer billing by ann <span class="moment"`)

		b.cfg.Payload = func(topic string, msg *message.Message) string { return topic + " without secrets" }
		b.serve(t)
		b.die(t, "billing", "n", "no rate")
		found, err = b.inbox.Find(t.Context(), inbox.Lookup{MessageID: "n"})
		require.NoError(t, err)

		page = b.get(t, fmt.Sprint("inbox/", found[0].Seq), http.StatusOK)
		require.Contains(t, page, "orders without secrets")
		require.NotContains(t, page, "&#34;order&#34;")

		b.get(t, fmt.Sprintf("inbox/%d/payload", found[0].Seq), http.StatusForbidden)
	})
}

func TestE1_EmptyTables(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		page := b.get(t, "", http.StatusOK)
		require.Contains(t, page, "No dead or retrying messages")
		require.Contains(t, page, ">Outbox</a></th>")
		require.Contains(t, b.get(t, "inbox?state=pending", http.StatusOK), "No message is in this state")
	})
}

// New reports all invalid fields in one error.
func TestE6_EveryFaultOfTheConfiguration(t *testing.T) {
	_, err := console.New(console.Config{Link: "javascript:alert(1)", Timeout: -1})
	for _, part := range []string{"neither Inbox nor Outbox", "Access is nil", "Link must be a URL", "Config.Timeout"} {
		require.ErrorContains(t, err, part)
	}
}
