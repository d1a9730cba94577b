package console_test

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// accept stores a message in the durable inbox of billing.
func (b *bench) accept(t *testing.T, id string, due time.Time) {
	t.Helper()
	_, err := b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: "billing", Topic: "orders", Message: message.NewMessage(id, nil), DueAt: due,
	})
	require.NoError(t, err)
}

// rejectNext claims the first due message of a queue and fails it, with a retry after delay.
func rejectNext(t *testing.T, queue outboxstore.Source, delay time.Duration) {
	t.Helper()
	claimed, err := queue.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "worker", Limit: 1, Lease: time.Hour})
	require.NoError(t, err)
	require.Len(t, claimed, 1)
	_, err = queuetest.Of(queue).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no server", Allowed: 10, Delay: delay}})
	require.NoError(t, err)
}

func (b *bench) billingQueue() *queuetest.InboxQueue {
	return queuetest.Inbox(b.inbox.UnitOfWork(), "billing")
}

// unfinished creates pending, scheduled and retrying messages in the inbox and the outbox.
func (b *bench) unfinished(t *testing.T) {
	t.Helper()

	b.accept(t, "nacked", time.Time{}) // fails without a failure record
	rejectNext(t, b.billingQueue(), time.Hour)
	b.accept(t, "pending", time.Time{})
	b.accept(t, "scheduled", time.Now().Add(time.Hour))
	_, _, err := inboxtest.Protocol(b.inbox).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: "mailing", MessageID: "retried"}, UUID: "retried", Topic: "orders", Error: "no server"},
		func(int) time.Duration { return time.Hour })
	require.NoError(t, err)

	_, err = inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "mailing", MessageID: "redelivered", Topic: "orders", Error: "no server"})
	require.NoError(t, err)

	b.stage(t, "orders", "rejected")
	rejectNext(t, b.outbox, time.Hour)
	b.stage(t, "orders", "overdue")
	rejectNext(t, b.outbox, 0)
	b.stage(t, "orders", "staged")
	_, err = b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("tomorrow", nil), DueAt: time.Now().Add(24 * time.Hour)})
	require.NoError(t, err)
}

// number returns the number of the stored message with an ID.
func (b *bench) number(t *testing.T, id string) string {
	t.Helper()
	var seq string
	require.NoError(t, b.db.QueryRow(fmt.Sprintf(
		`SELECT seq FROM inbox_stored WHERE message_id = '%[1]s' UNION ALL SELECT seq FROM outbox_messages WHERE message_id = '%[1]s'`, id)).Scan(&seq))
	return seq
}

// matches returns the first group of every match of pattern in page.
func matches(pattern, page string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		found = append(found, html.UnescapeString(m[1]))
	}
	return found
}

// listed returns the message IDs on all pages of a list.
func (b *bench) listed(t *testing.T, path string) []string {
	t.Helper()
	page := b.get(t, path, http.StatusOK)
	ids := matches(`find\?id=([^"]+)"`, page)
	if next := matches(`rel="next" href="\./([^"]+)"`, page); next != nil {
		ids = append(ids, b.listed(t, next[0])...)
	}
	return ids
}

// counts returns the numbers in the overview as "consumer state" -> count. The outbox has no consumer.
func (b *bench) counts(t *testing.T) map[string]string {
	t.Helper()

	counts := map[string]string{}
	cell := regexp.MustCompile(`data-label="(\w+)"><a href="\./\w+\?state=(\w+)&(?:consumer=)?(\w*)">([^<]*)</a>`)
	for _, m := range cell.FindAllStringSubmatch(html.UnescapeString(b.get(t, "", http.StatusOK)), -1) {
		require.Equal(t, strings.ToLower(m[1]), m[2], "a count links to the list of its state")
		if m[4] != "0" {
			counts[strings.TrimSpace(m[3]+" "+m[2])] = m[4]
		}
	}

	return counts
}

// E1: the retrying count includes stored messages with and without a failure record, each once.
func TestE1_RetryingCountMatchesTheList(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		for _, id := range []string{"unrecorded", "recorded"} {
			b.accept(t, id, time.Time{})
			rejectNext(t, b.billingQueue(), time.Hour)
		}

		_, err := inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "recorded", Topic: "orders", Error: "no server"})
		require.NoError(t, err)
		b.postpone(t, "retried", time.Hour)

		require.ElementsMatch(t, []string{"unrecorded", "recorded", "retried"}, b.listed(t, "inbox?state=retrying"))
		require.Equal(t, map[string]string{"billing retrying": "3"}, b.counts(t))
	})
}

// E1: lists, counts and badges tell scheduled and retrying messages apart.
func TestE1_StateNames(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.unfinished(t)

		for path, want := range map[string][]string{
			"inbox?state=pending": {"pending"}, "inbox?state=scheduled": {"scheduled"}, "inbox?state=retrying": {"nacked", "retried", "redelivered"},
			"inbox?state=retrying&consumer=billing": {"nacked"}, "inbox?state=retrying&error=other": nil, "inbox?state=processed": nil,
			"outbox?state=pending": {"overdue", "staged"}, "outbox?state=scheduled": {"tomorrow"}, "outbox?state=retrying": {"rejected", "overdue"},
		} {
			require.ElementsMatch(t, want, b.listed(t, path), path)
		}

		require.Equal(t, map[string]string{
			"billing pending": "1", "billing scheduled": "1", "billing retrying": "1", "mailing retrying": "2", "pending": "2", "scheduled": "1", "retrying": "2",
		}, b.counts(t))

		const tabs = `href="\./\w+\?state=(\w+)"`
		require.Equal(t, []string{"dead", "retrying", "pending", "scheduled", "running", "processed"}, matches(tabs, b.get(t, "inbox?state=processed", http.StatusOK)))
		require.Equal(t, []string{"dead", "retrying", "pending", "scheduled", "running", "published"}, matches(tabs, b.get(t, "outbox", http.StatusOK)))

		const badges, buttons = `class="state s-\w+">(\w+)<`, `<button name="action"[^>]*>([^<]+)<`
		for _, m := range []struct {
			box, id, state string
			actions        []string
		}{
			{"inbox", "pending", "pending", []string{"Cancel …"}},
			{"inbox", "scheduled", "scheduled", []string{"Cancel …"}},
			{"inbox", "nacked", "retrying", []string{"Retry now", "Give up", "Cancel …"}},
			{"inbox", "retried", "retrying", []string{"Retry now", "Give up", "Cancel …"}},
			{"outbox", "staged", "pending", []string{"Cancel …"}},
			{"outbox", "tomorrow", "scheduled", []string{"Publish now …", "Cancel …"}},
			{"outbox", "rejected", "retrying", []string{"Retry now"}},
			{"outbox", "overdue", "retrying", nil},
		} {
			page := b.get(t, m.box+"/"+b.number(t, m.id), http.StatusOK)
			require.Equal(t, []string{m.state}, matches(badges, page), m.id)
			require.Regexp(t, `(?i)<p class="status">`+m.state, page, m.id)
			require.Equal(t, m.actions, matches(buttons, page), m.id)
		}

		require.Equal(t, []string{"retrying"}, matches(badges, b.get(t, "find?id=redelivered", http.StatusOK)))

		page := b.get(t, "inbox?state=retrying", http.StatusOK)
		require.Equal(t, []string{"Retry now: selected", "Give up: selected", "Cancel: selected …"}, matches(buttons, page))
		require.ElementsMatch(t, []string{b.number(t, "nacked"), b.number(t, "retried")}, matches(`type="checkbox" name="seq" value="(\d+)"`, page))
		require.Equal(t, []string{"Cancel: selected …"}, matches(buttons, b.get(t, "inbox?state=scheduled", http.StatusOK)))
	})
}

// E1: a retry that another delivery has made redundant is neither retrying nor scheduled.
func TestE1_ProcessedMessageIsNotRetrying(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.postpone(t, "m", time.Hour)
		b.process(t, "m")
		require.Empty(t, b.listed(t, "inbox?state=retrying"))
		require.Empty(t, b.listed(t, "inbox?state=scheduled"))
		require.Equal(t, []string{"m"}, b.listed(t, "inbox?state=processed"))
		require.Empty(t, b.counts(t))
	})
}

func (b *bench) process(t *testing.T, id string) {
	t.Helper()
	require.NoError(t, b.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := b.inbox.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: id})
		return err
	}))
}

// E1: the retrying list reads several sources. Its pages have each message once.
func TestE1_RetryingPages(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		var want []string
		for i := range 60 {
			want = append(want, fmt.Sprint("nacked-", i), fmt.Sprint("retried-", i))
			b.accept(t, fmt.Sprint("nacked-", i), time.Time{})
			rejectNext(t, b.billingQueue(), time.Hour)
			b.postpone(t, fmt.Sprint("retried-", i), time.Duration(i%2)*time.Hour+time.Microsecond)
			b.accept(t, fmt.Sprint("scheduled-", i), time.Now().Add(time.Hour))
		}

		require.ElementsMatch(t, want, b.listed(t, "inbox?state=retrying"))
		require.Len(t, b.listed(t, "inbox?state=scheduled"), 60)
	})
}

// E1: a count that stops at its limit is marked as incomplete, because the rows beyond it can be in either state.
func TestE1_ScheduledCountBeyondTheLimit(t *testing.T) {
	b := onSQLite(t)
	_, err := b.db.Exec(`WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 1100)
			INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, rejections, due_at)
			SELECT 'billing', 'orders', 'm-' || i, x'7b7d', '{}', i = 0, (unixepoch() + 3600 + i) * 1000000 FROM n`)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"billing scheduled": "999+", "billing retrying": "1+"}, b.counts(t))
}

// E2: an action on all matching messages applies only to the state of the list that offers it.
func TestE2_ActionsKeepToTheirState(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		run := func(list, label string) string {
			link := matches(`href="\./(confirm[^"]+)">`+label+`: all matching`, b.get(t, list, http.StatusOK))
			require.Len(t, link, 1)
			return b.post(t, "change", http.StatusOK, fields(b.get(t, link[0], http.StatusOK))...)
		}

		b.unfinished(t)
		require.Contains(t, run("outbox?state=retrying", "Retry now"), "<strong>1</strong> of <strong>1</strong>")
		require.Equal(t, []string{"tomorrow"}, b.listed(t, "outbox?state=scheduled"))
		require.Contains(t, b.listed(t, "outbox?state=pending"), "rejected")

		rejectNext(t, b.outbox, time.Hour)
		require.Contains(t, run("outbox?state=scheduled", "Publish now"), "<strong>1</strong> of <strong>1</strong>")
		require.ElementsMatch(t, []string{"rejected", "staged", "tomorrow"}, b.listed(t, "outbox?state=pending"), "overdue still waits for its retry")

		require.Contains(t, run("inbox?state=retrying", "Retry now"), "<strong>2</strong> of <strong>2</strong>")
		require.Equal(t, []string{"scheduled"}, b.listed(t, "inbox?state=scheduled"))
		require.ElementsMatch(t, []string{"pending", "nacked", "retried"}, b.listed(t, "inbox?state=pending"))
		require.Contains(t, run("inbox?state=retrying", "Give up"), "<strong>2</strong> of <strong>2</strong>", "a retry that is due can be given up")
		require.ElementsMatch(t, []string{"nacked", "retried"}, b.dead(t))
	})
}

// E2: an action reports the actual state of each message that it does not change.
func TestE2_UnchangedMessagesReportTheirState(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.unfinished(t)
		for _, id := range []string{"dead", "processed"} {
			b.die(t, "billing", id, "no rate")
		}

		b.process(t, "processed")
		const reports = `<li>(Message [^<]+)</li>`
		for _, c := range []struct{ box, action, id, want string }{
			{"inbox", "replay", "scheduled", "was not replayed: it is scheduled."},
			{"inbox", "replay", "processed", "was not replayed: it is processed."},
			{"inbox", "discard", "retried", "was not discarded: it is retrying."},
			{"inbox", "retry", "pending", "was not queued for retry: it is pending."},
			{"inbox", "give-up", "dead", "was not marked as dead: it is dead."},
			{"outbox", "replay", "tomorrow", "was not requeued: it is scheduled."},
			{"outbox", "retry", "overdue", "was not queued for retry: it is retrying and already due."},
		} {
			seq := b.number(t, c.id)
			list := map[string]string{"replay": "dead", "discard": "dead", "retry": "retrying", "give-up": "retrying"}[c.action]
			page := b.post(t, "change", http.StatusOK, "box", c.box, "state", list, "action", c.action, "seq", seq, "count", "1")
			require.Equal(t, []string{"Message " + seq + " " + c.want}, matches(reports, page))
		}

		scheduled := b.number(t, "scheduled")
		page := b.get(t, "confirm?box=inbox&action=discard&seq="+scheduled, http.StatusOK)
		require.Equal(t, []string{"Message " + scheduled + " was not discarded: it is scheduled."}, matches(reports, page))
		require.Contains(t, b.post(t, "inbox/"+scheduled+"/edit", http.StatusOK, "payload", "x"), "Message "+scheduled+" was not edited: it is scheduled.")
		require.Contains(t, b.post(t, "inbox/9999/edit", http.StatusNotFound, "payload", "x"), "Message 9999 was not found.")

		// The replayed message gets a new number. Its old number must not be reported as missing.
		page = b.post(t, "change", http.StatusOK, "box", "inbox", "action", "replay", "seq", b.number(t, "dead"), "seq", scheduled, "seq", "9999")
		require.Equal(t, []string{"Message " + scheduled + " was not replayed: it is scheduled.", "Message 9999 was not found."}, matches(reports, page))
	})
}

func TestStateAcceptsAnyLetterCase(t *testing.T) {
	b := onSQLite(t)
	b.unfinished(t)
	require.ElementsMatch(t, []string{"nacked", "retried", "redelivered"}, b.listed(t, "inbox?state=RETRYING"))
	require.Equal(t, []string{"pending"}, b.listed(t, "inbox?state=Pending"))
	b.get(t, "inbox?state=UNKNOWN", http.StatusBadRequest)

	page := b.post(t, "change", http.StatusOK, "box", "outbox", "action", "retry", "state", "RETRYING", "all", "1")
	require.Contains(t, page, "<strong>1</strong> of <strong>1</strong>")
	require.Equal(t, []string{"tomorrow"}, b.listed(t, "outbox?state=Scheduled"), "the action must not include scheduled messages")
}

func TestResultDescribesChangedMessagesFirst(t *testing.T) {
	b := onSQLite(t)
	b.unfinished(t)
	b.die(t, "billing", "dead", "no rate")

	for _, c := range []struct {
		box, state, action, unchanged string
		changed                       []string
		want                          string
	}{
		{"inbox", "retrying", "retry", "dead", []string{"nacked", "retried"}, "A running consumer will handle the 2 messages that were queued for retry."},
		{"inbox", "dead", "replay", "scheduled", []string{"dead"}, "A running consumer will handle the message that was replayed."},
		{"outbox", "scheduled", "retry", "staged", []string{"tomorrow"}, "A running forwarder will publish the message that was queued for publishing."},
	} {
		form := []string{"box", c.box, "state", c.state, "action", c.action, "seq", b.number(t, c.unchanged)}
		require.NotContains(t, b.post(t, "change", http.StatusOK, form...), "A running", "nothing was changed")

		for _, id := range c.changed {
			form = append(form, "seq", b.number(t, id))
		}

		before, _, found := strings.Cut(b.post(t, "change", http.StatusOK, form...), "<li>Message "+b.number(t, c.unchanged)+" was not ")
		require.True(t, found)
		require.Contains(t, before, c.want)
	}
}

func TestUnconfirmedDiscardMentionsOnlyAnExistingButton(t *testing.T) {
	b := onSQLite(t)
	b.accept(t, "pending", time.Time{})
	b.die(t, "billing", "dead", "no rate")
	page := b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "discard", "seq", b.number(t, "pending"))
	require.Contains(t, page, "Nothing was changed.")
	require.Contains(t, page, "was not discarded: it is pending.")
	require.NotContains(t, page, "button below")

	page = b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "discard", "seq", b.number(t, "dead"))
	require.Contains(t, page, "use the button below")
	require.Contains(t, page, ">Discard 1</button>")
}

func TestActionTitlesAndButtons(t *testing.T) {
	b := onSQLite(t)
	b.unfinished(t)

	for _, c := range []struct{ box, state, action, id, title, button string }{
		{"inbox", "retrying", "retry", "nacked", "Retry messages now", "Retry 1 now"},
		{"inbox", "retrying", "give-up", "retried", "Give up on messages", "Give up on 1"},
		{"outbox", "scheduled", "retry", "tomorrow", "Publish messages now", "Publish 1 now"},
	} {
		seq := b.number(t, c.id)
		page := b.get(t, "confirm?box="+c.box+"&state="+c.state+"&action="+c.action+"&seq="+seq, http.StatusOK)
		require.Contains(t, page, "<h1>"+c.title+"</h1>")
		require.Contains(t, page, ">"+c.button+"</button>")
		require.Contains(t, b.post(t, "change", http.StatusOK, "box", c.box, "state", c.state, "action", c.action, "seq", seq), "<h1>"+c.title+"</h1>")
	}
}
