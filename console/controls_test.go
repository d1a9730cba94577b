package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// finding returns the state of a message that has one consumer or topic.
func (b *bench) finding(t *testing.T, id string) inbox.Finding {
	t.Helper()

	found, err := b.inbox.Find(t.Context(), inbox.Lookup{MessageID: id})
	if err == nil && len(found) == 0 {
		found, err = b.outbox.Find(t.Context(), inbox.Lookup{MessageID: id})
	}
	require.NoError(t, err)

	for _, f := range found {
		if f.State != inbox.StateEdited {
			return f
		}
	}

	return inbox.Finding{}
}

// tenantData stores a dead inbox message and a pending outbox message of a tenant.
func (b *bench) tenantData(t *testing.T, tenant string) {
	t.Helper()
	require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{
		Consumer: "billing", MessageID: tenant + "-in", Topic: "orders", Tenant: tenant, Payload: []byte("secret"), Error: "secret of " + tenant, Attempts: 1,
	}))
	_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Tenant: tenant, Message: message.NewMessage(tenant+"-out", []byte("secret"))})
	require.NoError(t, err)
}

func TestF1_F2_ConsolePausesAndResumes(t *testing.T) {
	b := onSQLite(t)
	require.NotContains(t, b.get(t, "", http.StatusOK), "s-paused") // fills the cache
	require.Contains(t, b.post(t, "inbox/pause", http.StatusOK, "name", "idle", "reason", " provider down "), "“idle” is paused.")
	require.Contains(t, b.post(t, "inbox/pause", http.StatusOK, "name", "idle", "reason", "other"), "was already paused")
	require.Contains(t, b.post(t, "outbox/pause", http.StatusOK, "name", " orders.* "), "“orders.*” is paused.")
	require.Contains(t, b.post(t, "outbox/pause", http.StatusBadRequest, "name", "*.eu"), "allowed only at the end")
	require.Contains(t, b.post(t, "outbox/pause", http.StatusBadRequest, "name", " "), "enter a topic")
	require.Contains(t, b.post(t, "inbox/resume", http.StatusBadRequest), "is empty")
	require.Equal(t, 2, b.log.Count("info", "has changed messages", "action=pause", "user=ann", "changed=1"), b.log)

	b.access = console.ReadOnly
	require.Regexp(t, `idle</a> <span class="state s-paused">paused</span>.*by ann since .*provider down`, b.get(t, "", http.StatusOK))
	for path, paused := range map[string]bool{
		"inbox": true, "inbox?consumer=idle": true, "inbox?consumer=billing": false,
		"outbox": true, "outbox?topic=orders.eu": true, "outbox?topic=refunds": false,
	} {
		require.Equal(t, paused, strings.Contains(b.get(t, path, http.StatusOK), " is paused by ann"), path)
	}

	b.access = console.Operator
	require.Contains(t, b.post(t, "outbox/resume", http.StatusOK, "name", "orders.eu"), "has no pause to end")
	require.Contains(t, b.post(t, "outbox/resume", http.StatusOK, "name", "orders.*"), "was resumed")
	require.Contains(t, b.post(t, "inbox/resume", http.StatusOK, "name", "idle"), "was resumed")
	require.NotContains(t, b.get(t, "", http.StatusOK), "s-paused")
}

func TestF3_ConsoleCancelsTheMessagesOfAList(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.unfinished(t)

		for _, c := range []struct {
			list, result string
			canceled     []string
		}{
			{"inbox&state=scheduled", "1 1", []string{"scheduled"}},
			{"inbox&state=retrying", "2 2", []string{"nacked", "retried"}},
			{"inbox&state=pending", "1 1", []string{"pending"}},
			{"outbox&state=pending", "1 1", []string{"staged"}}, // the list also has a retrying message
			{"outbox&state=scheduled", "1 1", []string{"tomorrow"}},
		} {
			page := b.post(t, "change", http.StatusOK, fields(b.get(t, "confirm?action=cancel&all=1&box="+c.list, http.StatusOK))...)
			require.Equal(t, c.result, strings.Join(matches(`<strong>(\d+)</strong>`, page), " "), c.list)
			require.Empty(t, matches(`<li>(Message [^<]+)</li>`, page), c.list)
			for _, id := range c.canceled {
				require.Equal(t, inbox.StateCanceled, b.finding(t, id).State, id)
			}
		}

		require.True(t, b.log.Has("info", "action=cancel", "box=outbox", "asked=1", "changed=1"), b.log)
		require.Contains(t, b.get(t, "confirm?action=cancel&box=outbox&state=pending&seq="+b.number(t, "overdue"), http.StatusOK),
			"was not canceled: a forwarder has claimed it before, so it may have reached the broker.")
		b.get(t, "confirm?action=cancel&all=1&box=outbox&state=retrying", http.StatusBadRequest)
		b.get(t, "confirm?action=cancel&all=1&box=inbox", http.StatusBadRequest)
	})
}

func TestF3_ConsoleCancelsOnlyConfirmedMessages(t *testing.T) {
	b := onSQLite(t)
	cancel := func(status int, more ...string) string {
		return b.post(t, "change", status, append([]string{"box", "inbox", "action", "cancel", "state", "pending"}, more...)...)
	}
	b.die(t, "billing", "edited", "no rate")
	b.post(t, "inbox/1/edit", http.StatusOK, "payload", "{}")
	var original string
	require.NoError(t, b.db.QueryRow(`SELECT seq FROM inbox_stored WHERE consumer <> 'billing'`).Scan(&original))
	cancel(http.StatusBadRequest, "all", "1")
	cancel(http.StatusBadRequest, "all", "1", "count", "101")

	page := cancel(http.StatusOK, "seq", original, "seq", "9999", "count", "2")
	require.Contains(t, page, "was not canceled: it is the original of an edited message.")
	require.Contains(t, page, "Message 9999 was not found.")
	require.Equal(t, inbox.StateAccepted, b.finding(t, "edited").State)

	b.accept(t, "later", time.Now().Add(time.Hour))
	form := fields(b.get(t, "confirm?action=cancel&all=1&box=inbox&state=pending", http.StatusOK))
	due := time.Now().Add(time.Millisecond)
	_, err := b.inbox.Reschedule(t.Context(), "billing", "later", due)
	require.NoError(t, err)

	time.Sleep(time.Until(due) + time.Millisecond)
	require.Contains(t, b.post(t, "change", http.StatusOK, form...), "<strong>1</strong> of <strong>1</strong>")
	require.Equal(t, []string{"later"}, b.listed(t, "inbox?state=pending"), "it became due after the user saw the count")
	require.Contains(t, cancel(http.StatusOK, "seq", fmt.Sprint(b.finding(t, "edited").Seq), "count", "1"), "it is already canceled.")
}

func TestF3_ConsoleCancelContinuesAfterItsTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := slowly(t, func(query string) time.Duration {
			if strings.Contains(query, "SET state = 'canceled'") {
				return 10 * time.Second
			}
			return 0
		})

		for i := range 3 {
			b.stage(t, "orders", fmt.Sprint(i))
		}

		time.Sleep(100 * 365 * 24 * time.Hour) // the fake clock starts before SQLite's clock
		page := b.post(t, "change", http.StatusOK, fields(b.get(t, "confirm?action=cancel&all=1&box=outbox&state=pending", http.StatusOK))...)
		require.Contains(t, page, "<strong>2</strong> of <strong>2</strong>")
		require.Contains(t, b.post(t, "change", http.StatusOK, fields(page)...), "<strong>3</strong> of <strong>3</strong>")
	})
}

func TestF3_ConsoleReschedules(t *testing.T) {
	b := onSQLite(t)
	b.unfinished(t)
	path := "outbox/" + b.number(t, "tomorrow") + "/reschedule"
	before := b.finding(t, "tomorrow").At

	for input, want := range map[string]string{
		"": "time zone", "2h": "time zone", "2099-01-31": "time zone", "2099-01-31 14:30": "time zone", "2099-02-31 14:30 UTC": "valid date",
		"2099-01-31 14:30 CET": "time zone", "9999-12-31 23:00 -05:00": "valid date", "2020-01-31 14:30 UTC": "in the past",
	} {
		require.Contains(t, matches(`role="alert">([^<]+)`, b.post(t, path, http.StatusBadRequest, "due", input))[0], want, input)
	}

	require.Equal(t, before, b.finding(t, "tomorrow").At)
	require.Contains(t, b.post(t, path, http.StatusOK, "due", "2099-01-31 14:30 UTC"), "was rescheduled to 2099-01-31 14:30:00.000 UTC.")

	// Other forms of the same time change nothing.
	for _, input := range []string{" 2099-01-31T14:30:00z ", "2099-01-31 16:30 +02:00", "2099-01-31 09:30-0500"} {
		require.Contains(t, b.post(t, path, http.StatusOK, "due", input), "already scheduled for 2099-01-31 14:30:00.000 UTC.", input)
	}
	require.Equal(t, 1, b.log.Count("info", "action=reschedule", "message_uuids=tomorrow", "changed=1"), b.log)

	require.Equal(t, time.Date(2099, 1, 31, 14, 30, 0, 0, time.UTC), b.finding(t, "tomorrow").At.UTC())
	b.post(t, path, http.StatusOK, "due", "now")
	require.Contains(t, b.listed(t, "outbox?state=pending"), "tomorrow")

	b.post(t, "inbox/"+b.number(t, "retried")+"/reschedule", http.StatusOK, "due", "in 7d") // a row of the retry queue
	require.WithinDuration(t, time.Now().Add(7*24*time.Hour), b.finding(t, "retried").At, time.Hour)
	require.Contains(t, b.post(t, "outbox/"+b.number(t, "rejected")+"/reschedule", http.StatusOK, "due", "now"), "was not rescheduled: ")
	require.True(t, b.log.Has("info", "action=reschedule", "message_uuids=rejected", "changed=0"), b.log)
}

func TestF5_ConsoleErases(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.tenantData(t, "acme")
		b.tenantData(t, "other")
		b.post(t, "erase/dry-run", http.StatusBadRequest)
		b.post(t, "erase/dry-run", http.StatusBadRequest, "tenant", strings.Repeat("x", 256))

		question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", " acme ")
		require.Equal(t, []string{"1", "1"}, matches(`data-label="Unfinished or dead">(\d+)`, question))

		b.post(t, "erase", http.StatusBadRequest, fields(question)...)
		require.Contains(t, b.get(t, "", http.StatusOK), "secret of acme") // fills the cache

		require.Contains(t, b.post(t, "erase", http.StatusOK, append(fields(question), "typed", " Erase")...), "was erased.")
		require.Equal(t, 2, b.log.Count("info", "action=erase", "tenant=acme", "changed=1", "canceled=1"), b.log)
		require.NotContains(t, b.get(t, "", http.StatusOK), "secret of acme")

		for _, path := range []string{"inbox/" + b.number(t, "acme-in"), "outbox/" + b.number(t, "acme-out")} {
			page := b.get(t, path, http.StatusOK)
			require.Contains(t, page, "of this message were erased")
			require.NotRegexp(t, `secret|Download|method="post"`, page)
			b.get(t, path+"/payload", http.StatusGone)
		}

		question = b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme")
		require.Contains(t, question, "Nothing matched")
		require.Regexp(t, `action="[^"]*erase"`, question, "processed messages may still need their marks")

		b.post(t, "erase", http.StatusOK, "tenant", "acme", "typed", "erase")

		// The message page erases only that consumer's message.
		path := "inbox/" + b.number(t, "other-in")
		b.die(t, "mailing", "other-in", "no server")
		b.stage(t, "orders", "other-in")
		question = b.post(t, "erase/dry-run", http.StatusOK, fields(b.get(t, path, http.StatusOK))...)

		b.post(t, "erase", http.StatusOK, append(fields(question), "typed", "erase")...)
		require.Contains(t, b.get(t, path, http.StatusOK), "of this message were erased")
		require.Equal(t, []string{"other-in"}, b.dead(t))
		require.Equal(t, []string{"other-out", "other-in"}, b.listed(t, "outbox?state=pending"))
	})
}

func TestF5_ConsoleReportsAPartialErasure(t *testing.T) {
	b := onSQLite(t)
	b.tenantData(t, "acme")
	_, err := b.db.Exec(`CREATE TRIGGER broken BEFORE UPDATE ON inbox_stored BEGIN SELECT RAISE(ABORT, 'disk failure'); END`)
	require.NoError(t, err)

	page := b.post(t, "erase", http.StatusServiceUnavailable, "tenant", "acme", "typed", "erase")
	require.Contains(t, page, "is incomplete")
	require.Contains(t, page, "Inbox: A database error")
	require.Contains(t, page, "the outbox, until the inbox is erased")
	require.Equal(t, []string{"0"}, matches(`data-label="Messages">(\d+)`, page))
	require.True(t, b.log.Has("error", "action=erase", "box=inbox", "disk failure"), b.log)
}

// deadlineRecorder records whether the response was written after its write deadline.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
	expired  bool
}

func (w *deadlineRecorder) SetWriteDeadline(deadline time.Time) error {
	// As in HTTP/2, an expired deadline cannot be extended.
	w.expired = w.expired || (!w.deadline.IsZero() && time.Now().After(w.deadline))
	w.deadline = deadline
	return nil
}

func (w *deadlineRecorder) Write(p []byte) (int, error) {
	_ = w.SetWriteDeadline(w.deadline)
	return w.ResponseRecorder.Write(p)
}

func TestF5_ConsoleWaitsForASlowScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		b := slowly(t, func(string) time.Duration { return time.Duration(delay.Load()) })
		b.tenantData(t, "acme")
		delay.Store(int64(time.Minute))
		began := time.Now()

		b.get(t, "erase?tenant=acme", http.StatusOK)
		require.Equal(t, began, time.Now(), "the form runs no query")

		for _, path := range []string{"erase/dry-run", "erase"} {
			w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder(), deadline: time.Now().Add(time.Second)}
			b.mux.ServeHTTP(w, b.form(t, path, "tenant=acme&typed=erase"))
			require.Equal(t, []string{"1", "1"}, matches(`data-label="Messages">(\d+)`, w.Body.String()), path)
			require.False(t, w.expired, path)
		}
	})
}

// controlRequests returns a valid form for each operator control, by path.
func controlRequests() map[string]string {
	return map[string]string{
		"inbox/pause": "name=billing", "inbox/resume": "name=billing", "outbox/pause": "name=orders", "outbox/resume": "name=orders",
		"outbox/1/reschedule": "due=now", "change": "box=outbox&action=cancel&state=pending&seq=1&count=1",
		"erase/dry-run": "tenant=acme", "erase": "tenant=acme&typed=erase",
	}
}

func TestE3_ControlsNeedTheirPermissions(t *testing.T) {
	b := onSQLite(t)
	b.tenantData(t, "acme")

	denied := 0
	for access, allowed := range map[console.Access]string{
		{Payloads: true, Replay: true, Discard: true}: "^$",
		{See: true, Payloads: true}:                   "^$",
		{See: true, Payloads: true, Replay: true}:     "pause|resume|reschedule",
		{See: true, Discard: true}:                    "change",
		{See: true, Discard: true, Payloads: true}:    "change|erase",
	} {
		b.access = access

		for path, form := range controlRequests() {
			status := http.StatusOK
			if matches("("+allowed+")", path) == nil {
				status = http.StatusForbidden
				denied++
			}
			b.ask(t, b.form(t, path, form), status)
		}
	}

	require.Equal(t, denied, b.log.Count("info", "has refused a change"))

	b.access = console.Operator

	for path, form := range controlRequests() {
		request := b.form(t, path, form)
		request.Header.Set("Sec-Fetch-Site", "cross-site")
		b.ask(t, request, http.StatusForbidden)
	}
}
