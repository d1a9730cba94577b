//go:build extended

package mysql_test

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// page is the web console on an empty database. These tests cover the console's MySQL statements;
// package console tests the rendering.
type page struct {
	http.Handler
	work   *uow.UnitOfWork
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
}

func onEachPage(t *testing.T, test func(*testing.T, page)) {
	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			work := w.open(t, long)
			p := page{work: work, inbox: inboxstore.New(work), outbox: outboxstore.New(work)}
			operator := console.Operator
			operator.User = "ann"
			var err error
			p.Handler, err = console.New(console.Config{Inbox: p.inbox, Outbox: p.outbox, Logger: testlog.New(), Access: func(*http.Request) console.Access { return operator }})
			require.NoError(t, err)
			test(t, p)
		})
	}
}

func (p page) ask(t *testing.T, r *http.Request) string {
	t.Helper()
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	require.Equal(t, http.StatusOK, w.Code, "%s %s: %s", r.Method, r.URL, w.Body)
	return w.Body.String()
}

func (p page) get(t *testing.T, path string) string {
	t.Helper()
	return p.ask(t, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/"+path, nil))
}

// post submits a form as a same-origin browser request.
func (p page) post(t *testing.T, path string, form url.Values) string {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/"+path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	return p.ask(t, r)
}

var listed = regexp.MustCompile(`find\?id=([^"&]+)"`)

// ids returns the message IDs that a page lists, in order.
func ids(page string) (found []string) {
	for _, m := range listed.FindAllStringSubmatch(page, -1) {
		found = append(found, m[1])
	}
	return found
}

// every creates a message in each inbox and outbox state, with and without an ordering key where the state allows one.
func (p page) every(t *testing.T) {
	t.Helper()

	for i := range 3 {
		d := died(fmt.Sprint("dead-", i), "")
		d.Error = fmt.Sprintf("order %d: rate is missing", i)
		require.NoError(t, inboxtest.Protocol(p.inbox).Bury(t.Context(), d))
	}

	_, err := inboxtest.Protocol(p.inbox).Fail(t.Context(), delivery.Failure{Consumer: "mailing", MessageID: "failing", Topic: "orders", Error: "no server"})
	require.NoError(t, err)
	_, _, err = inboxtest.Protocol(p.inbox).Postpone(t.Context(), failed("mailing", "retried", "x"), hour)
	require.NoError(t, err)

	for _, key := range []string{"", "-keyed"} {
		for id, due := range map[string]time.Time{"accepted": {}, "later": time.Now().Add(2 * time.Hour)} {
			e := accepted(id + key)
			e.OrderingKey = key + id
			e.DueAt = due
			_, err = p.inbox.AcceptOwn(t.Context(), e)
			require.NoError(t, err)

			staged := order(map[string]string{"accepted": "staged", "later": "tomorrow"}[id] + key)
			staged.OrderingKey = key + id
			staged.DueAt = due
			_, err = p.outbox.AppendOwn(t.Context(), staged)
			require.NoError(t, err)
		}
	}

	require.NoError(t, p.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := p.inbox.TryBegin(ctx, inbox.Key{Consumer: "auditing", MessageID: "handled", IdempotencyKey: "invoice"})
		return err
	}))

	queue := queuetest.Inbox(p.work, "shipping")
	for _, key := range []string{"", "-keyed"} {
		e := accepted("running" + key)
		e.Consumer = "shipping"
		e.OrderingKey = key
		_, err = p.inbox.AcceptOwn(t.Context(), e)
		require.NoError(t, err)

		claimed, err := queue.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "worker", Limit: 1, Lease: time.Hour})
		require.NoError(t, err)
		require.Len(t, claimed, 1)
	}

	for _, id := range []string{"refused", "published", "held", "held-keyed"} {
		e := order(id)
		e.DueAt = time.Now().Add(-time.Hour) // so that it is claimed before the pending messages

		if strings.HasSuffix(id, "-keyed") {
			e.OrderingKey = id
		}

		_, err = p.outbox.AppendOwn(t.Context(), e)
		require.NoError(t, err)
		claimed, err := p.outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Hour})
		require.NoError(t, err)
		require.Len(t, claimed, 1)
		require.Equal(t, id, claimed[0].Envelope.Message.UUID)

		switch id {
		case "refused":
			_, err = queuetest.Of(p.outbox).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no exchange", Allowed: 1}})
		case "published":
			_, err = p.outbox.Complete(t.Context(), []outboxstore.Lease{claimed[0].Lease}, true)
		}
		require.NoError(t, err)
	}
}

// E1: each list shows the messages of its state, and no others.
func TestE1_PageListsEveryState(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		require.Contains(t, p.get(t, ""), "No dead or retrying messages")
		require.Contains(t, p.get(t, "inbox?state=pending"), "No message is in this state")

		p.every(t)

		for path, want := range map[string][]string{
			"inbox": {"dead-2", "dead-1", "dead-0"}, "inbox?state=dead&consumer=mailing": nil, "inbox?state=dead&error=order+1": {"dead-1"},
			"inbox?state=dead&group=" + url.QueryEscape("order #: rate is missing"): {"dead-2", "dead-1", "dead-0"}, "inbox?state=dead&group=x": nil,
			"inbox?state=dead&older=1h": nil, "inbox?state=dead&topic=orders": {"dead-2", "dead-1", "dead-0"},
			"inbox?state=retrying&consumer=billing": nil,
			"inbox?state=pending":                   {"accepted", "accepted-keyed"}, "inbox?state=pending&consumer=shipping": nil, "inbox?state=pending&topic=other": nil,
			"inbox?state=retrying&consumer=mailing": {"retried", "failing"}, "inbox?state=scheduled&consumer=mailing": nil,
			"inbox?state=retrying&error=" + url.QueryEscape("no such account"): {"retried"}, "inbox?state=scheduled&topic=orders": nil,
			"inbox?state=running": {"running", "running-keyed"}, "inbox?state=processed": {"handled"}, "inbox?state=processed&consumer=billing": nil,
			"inbox?state=retrying": {"retried", "failing"}, "inbox?state=scheduled": {"later", "later-keyed"},
			"outbox?state=retrying": nil, "outbox?state=scheduled": {"tomorrow", "tomorrow-keyed"},
			"outbox": {"refused"}, "outbox?state=pending": {"staged", "staged-keyed"},
			"outbox?state=running": {"held", "held-keyed"}, "outbox?state=published": {"published"}, "outbox?state=published&topic=other": nil,
		} {
			require.ElementsMatch(t, want, ids(p.get(t, path)), path)
		}

		require.Contains(t, p.get(t, "failures?consumer=mailing"), "no server")
		require.NotContains(t, p.get(t, "failures?consumer=mailing"), "rate is missing")
		require.Contains(t, p.get(t, "find?id=handled"), `processed</span> by consumer auditing <span class="moment"`)
		require.Contains(t, p.get(t, "find?key=invoice"), `processed</span> by consumer auditing <span class="moment"`)
		require.Contains(t, p.get(t, "find?id=unknown"), "Nothing found.")

		for path, part := range map[string]string{"inbox?state=pending": "payload of accepted", "outbox?state=pending": "staged"} {
			detail := regexp.MustCompile(`href="\./((?:in|out)box/\d+\?[^"]+)"`).FindStringSubmatch(p.get(t, path))
			require.NotNil(t, detail, p.get(t, path))
			require.Contains(t, p.get(t, html.UnescapeString(detail[1])), part)
		}
	})
}

var (
	tag = regexp.MustCompile(`<[^>]*>`)
	ago = regexp.MustCompile(`\d+ s\b`)
)

// E1: for each consumer and the outbox, the overview shows the number of messages in each state and
// the age of the oldest.
func TestE1_PageCountsEveryState(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		p.every(t)
		require.Equal(t, []string{
			"billing unknown 2 2 0 0 3 T –", "Outbox unknown 2 2 2 0 1 T –", "mailing unknown 0 0 0 2 0 – –", "auditing unknown 0 0 0 0 0 – –", "shipping unknown 0 0 2 0 0 – –",
		}, p.counts(t))
	})
}

// counts returns the rows of the overview's backlog table as text.
func (p page) counts(t *testing.T) (counts []string) {
	t.Helper()

	_, backlog, _ := strings.Cut(strings.ReplaceAll(p.get(t, ""), "Pause …", ""), `id="backlog"`)
	_, rows, _ := strings.Cut(backlog, "<tbody>")
	rows, _, _ = strings.Cut(rows, "</tbody>")
	for row := range strings.SplitSeq(rows, "</tr>") {
		row = strings.Join(strings.Fields(tag.ReplaceAllString(row, " ")), " ")
		if row != "" {
			counts = append(counts, ago.ReplaceAllString(row, "T"))
		}
	}

	return counts
}

// E1: a message that is not yet due is retrying if it has failed, and scheduled otherwise.
func TestE1_PageSeparatesScheduledFromRetrying(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		p.every(t)
		p.change(t, `UPDATE inbox_stored SET rejections = 1, last_error = 'no server' WHERE message_id = 'later'`,
			`UPDATE outbox_messages SET rejections = 1, last_error = 'no exchange' WHERE message_id = 'tomorrow-keyed'`)
		require.Equal(t, []string{
			"billing unknown 2 1 0 1 3 T –", "Outbox unknown 2 1 2 1 1 T –", "mailing unknown 0 0 0 2 0 – –", "auditing unknown 0 0 0 0 0 – –", "shipping unknown 0 0 2 0 0 – –",
		}, p.counts(t))
		require.ElementsMatch(t, []string{"retried", "failing", "later"}, p.all(t, "inbox?state=retrying"))
		require.Equal(t, []string{"tomorrow-keyed"}, p.all(t, "outbox?state=retrying"))
		require.Equal(t, 2, strings.Count(p.get(t, "inbox?state=retrying"), `type="checkbox" name="seq"`))
		require.Contains(t, p.post(t, "change", url.Values{"box": {"inbox"}, "action": {"give-up"}, "state": {"retrying"}, "all": {"1"}}),
			"<strong>2</strong> of <strong>2</strong> messages marked as dead")
	})
}

var next = regexp.MustCompile(`rel="next" href="\./([^"]+)"`)

// all returns the message IDs from all pages of a list, and checks that none is repeated.
func (p page) all(t *testing.T, list string) (found []string) {
	t.Helper()

	seen := map[string]bool{}
	for path := list; path != ""; {
		shown := p.get(t, path)
		for _, id := range ids(shown) {
			require.False(t, seen[id], "%s twice in %s", id, list)
			seen[id] = true
			found = append(found, id)
		}

		path = ""
		if more := next.FindStringSubmatch(shown); more != nil {
			path = html.UnescapeString(more[1])
		}
	}

	return found
}

// change executes raw SQL, to set up rows that the stores would not write.
func (p page) change(t *testing.T, statements ...string) {
	t.Helper()

	require.NoError(t, p.work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := backend.Of(p.work).StoreConn(ctx)
		require.NoError(t, err)
		for _, statement := range statements {
			_, err = conn.Exec(ctx, p.work.Dialect().Rewrite(statement))
			require.NoError(t, err, statement)
		}
		return nil
	}))
}

// E1: pagination skips no message, even with identical timestamps and special characters in consumer names.
func TestE1_PagesFollowEachOther(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		consumers := []string{"billing", `o'neill "\'); -- ?`, "受信箱"}
		for i := range 120 {
			id := fmt.Sprintf("m-%03d", i)
			dead := died("dead-"+id, "")
			dead.Consumer = consumers[i%3]
			dead.Error = fmt.Sprint("error ", i%2)
			require.NoError(t, inboxtest.Protocol(p.inbox).Bury(t.Context(), dead))
			waits := accepted(id)
			staged := order(id)
			waits.Consumer = consumers[i%3]
			waits.Topic = `it's "a" \topic`

			if i%4 == 0 {
				waits.OrderingKey = id
				staged.OrderingKey = id
			}

			_, err := p.inbox.AcceptOwn(t.Context(), waits)
			require.NoError(t, err)
			_, err = p.outbox.AppendOwn(t.Context(), staged)
			require.NoError(t, err)

			_, err = inboxtest.Protocol(p.inbox).Fail(t.Context(), delivery.Failure{Consumer: consumers[i%3], MessageID: "failing-" + id, Topic: "orders", Error: "no server"})
			require.NoError(t, err)

			require.NoError(t, p.work.Do(t.Context(), func(ctx context.Context) error {
				_, err := p.inbox.TryBegin(ctx, inbox.Key{Consumer: consumers[i%3], MessageID: "handled-" + id})
				return err
			}))
		}

		p.change(t, `UPDATE inbox_stored SET finished_at = 7 WHERE state = 'dead'`, `UPDATE inbox_stored SET due_at = 7`, `UPDATE outbox_messages SET due_at = 7`,
			`UPDATE inbox_failures SET last_failed_at = 7`, `UPDATE inbox_messages SET recorded_at = `+micros+` - 3600000000`)

		for list, want := range map[string]int{
			"inbox": 120, "inbox?group=error+%23%23": 120, "outbox?state=pending": 120, "inbox?state=pending": 120,
			"inbox?state=pending&consumer=" + url.QueryEscape(consumers[1]): 40, "inbox?state=pending&topic=" + url.QueryEscape(`it's "a" \topic`): 120,
			"inbox?state=retrying": 120, "inbox?state=retrying&consumer=" + url.QueryEscape(consumers[2]): 40,
			"inbox?state=processed": 120, "inbox?state=processed&consumer=" + url.QueryEscape(consumers[1]): 40,
		} {
			require.Len(t, p.all(t, list), want, list)
		}
	})
}

// E1: a consumer filter matches names with quotes and backslashes, also under NO_BACKSLASH_ESCAPES.
func TestE1_ConsumerFilterTakesAnyName(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		consumers := []string{"o'neill", `shop\billing`}
		for i, consumer := range consumers {
			id := fmt.Sprint("m-", i)
			failed := delivery.Postponed{Key: inbox.Key{Consumer: consumer, MessageID: id}, UUID: id, Topic: "orders", Error: "no server"}
			_, _, err := inboxtest.Protocol(p.inbox).Postpone(t.Context(), failed, func(int) time.Duration { return time.Hour })
			require.NoError(t, err)
		}

		for i, consumer := range consumers {
			rows, err := p.inbox.ListWaiting(t.Context(), inboxstore.DeadFilter{Consumer: consumer})
			require.NoError(t, err, consumer)
			require.Len(t, rows, 1, consumer)
			require.Equal(t, []string{fmt.Sprint("m-", i)}, p.all(t, "inbox?state=retrying&consumer="+url.QueryEscape(consumer)), consumer)
		}
	})
}

// E1: a filtered list finds a match beyond the rows that it scans first, and terminates if there is no match.
func TestE1_PageLooksBehindOtherMessages(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		const (
			n       = 501
			earlier = micros + " - 3600000000"
			later   = micros + " + 3600000000 + i"
		)

		row := fmt.Sprintf(`IF(i = %d, 'last', 'orders'), IF(i = %d, 'wanted', CONCAT('other-', i))`, n, n)
		for at, kind := range []struct{ inbox, outbox, due, finished, lease string }{
			{"accepted", "pending", earlier + " + i", "NULL", "NULL"}, {"accepted", "pending", later, "NULL", "NULL"}, {"leased", "leased", earlier + " + i", "NULL", "1"},
			{"processed", "forwarded", earlier, earlier + " - i", "NULL"}, {"dead", "dead", earlier, earlier + " - i", "NULL"},
		} {
			const columns = `topic, message_id, payload, metadata, state, last_error, due_at, finished_at, lease_owner, lease_token, lease_until, seq`
			values := fmt.Sprintf(`%s, 'x', '{}', '%%s', 'no rate', %s, %s, %s, %s, %s, %d - i FROM %s`, row, kind.due, kind.finished, kind.lease, kind.lease, kind.lease, (at+1)*n+1, numbers(n))
			p.change(t, `INSERT INTO inbox_stored (consumer, `+columns+`) SELECT 'billing', `+fmt.Sprintf(values, kind.inbox),
				`INSERT INTO outbox_messages (`+columns+`) SELECT `+fmt.Sprintf(values, kind.outbox))
		}

		p.change(t, `INSERT INTO inbox_messages (consumer, message_id, recorded_at) SELECT `+row+`, `+earlier+` - i FROM `+numbers(n),
			`INSERT INTO inbox_failures (consumer, topic, message_id, attempts, last_error, last_failed_at) SELECT 'mailing', `+row+`, 1, 'no server', `+earlier+` - i FROM `+numbers(n))

		for box, states := range map[string][]string{
			"inbox": {"dead", "retrying", "pending", "scheduled", "running", "processed"}, "outbox": {"dead", "pending", "scheduled", "running", "published"},
		} {
			for _, state := range states {
				by := "topic"
				if state == "processed" {
					by = "consumer"
				}

				list := box + "?state=" + state + "&" + by + "="
				require.Equal(t, []string{"wanted"}, p.all(t, list+"last"), list)
				require.Empty(t, p.all(t, list+"none"), list)
				require.Len(t, p.all(t, list), n, list)
			}
		}
	})
}

// E2, E5: the console retries, requeues and edits messages.
func TestE2_E5_PageChangesMessages(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		p.every(t)
		for _, change := range []struct{ box, state, action, done string }{
			{"inbox", "retrying", "retry", "<strong>1</strong> of <strong>1</strong> message queued for retry"},
			{"outbox", "scheduled", "retry", "<strong>2</strong> of <strong>2</strong> messages queued for publishing"},
			{"outbox", "dead", "replay", "<strong>1</strong> of <strong>1</strong> message requeued"},
		} {
			require.Contains(t, p.post(t, "change", url.Values{"box": {change.box}, "state": {change.state}, "action": {change.action}, "all": {"1"}}), change.done, change)
		}

		rows, err := p.inbox.ListDead(t.Context(), inboxstore.DeadFilter{Error: "order 1"})
		require.NoError(t, err)
		require.Len(t, rows, 1)
		require.Contains(t, p.post(t, fmt.Sprintf("inbox/%d/edit", rows[0].Seq), url.Values{"payload": {"better"}}), "was edited and replayed")
		require.Contains(t, p.get(t, "find?id=dead-1"), `edited</span> for consumer billing by ann <span class="moment"`)
		require.ElementsMatch(t, []string{"dead-2", "dead-0"}, ids(p.get(t, "inbox")))
	})
}
