package console_test

import (
	"cmp"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// linkTo returns the target of the page's first link with the label, relative to the overview, or "".
func linkTo(page, label string) string {
	m := regexp.MustCompile(`href="[./]*([^"]*)">` + regexp.QuoteMeta(label) + `</a>`).FindStringSubmatch(page)
	if m == nil {
		return ""
	}
	return html.UnescapeString(m[1])
}

// listedIDs returns the message IDs on a list page.
func listedIDs(page string) (ids []string) {
	for _, m := range regexp.MustCompile(`data-label="Message ID"><a[^>]*>([^<]*)`).FindAllStringSubmatch(page, -1) {
		ids = append(ids, m[1])
	}
	return ids
}

// storeBoth stores an order's message in the inbox and the outbox.
func (b *bench) storeBoth(t *testing.T, id, order string, due time.Time) {
	t.Helper()
	e := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte(`{"order":"`+order+`"}`)), DueAt: due}
	e.Message.Metadata.Set("correlation_id", "c&"+order)
	_, err := b.outbox.AppendOwn(t.Context(), e)
	require.NoError(t, err)
	_, err = b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: e})
	require.NoError(t, err)
}

func TestE13_EveryListCanBeSearched(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		const finish = "last_error = 'no rate', finished_at = due_at, state = "
		const lease = "state = 'leased', lease_owner = 'a', lease_token = '00000000-0000-0000-0000-000000000000', lease_until = due_at"
		states := map[string][2]string{
			"scheduled": {"attempt = 0", "attempt = 0"}, "pending": {"attempt = 0", "attempt = 0"}, "retrying": {"rejections = 1", "rejections = 1"},
			"running": {lease, lease}, "dead": {finish + "'dead'", finish + "'dead'"}, "processed": {finish + "'processed'", finish + "'forwarded'"},
		}

		for state, set := range states {
			due := time.Now().Add(-time.Minute)
			if state == "scheduled" || state == "retrying" {
				due = due.Add(time.Hour)
			}

			b.storeBoth(t, state, "526", due)
			b.storeBoth(t, state+"-other", "527", due)

			for i, table := range []string{"inbox_stored", "outbox_messages"} {
				_, err := b.db.Exec(fmt.Sprintf("UPDATE %s SET %s WHERE message_id LIKE '%s%%'", table, set[i], state))
				require.NoError(t, err)
			}
		}

		_, err := b.db.Exec("DELETE FROM inbox_messages WHERE message_id LIKE 'dead%'")
		require.NoError(t, err)

		for _, box := range []string{"inbox", "outbox"} {
			for _, filter := range []string{"payload=526", "metadata=correlation_id%3Dc%26526"} {
				all := b.get(t, box+"?state=any&topic=orders&"+filter, http.StatusOK)
				require.Len(t, listedIDs(all), len(states))

				for id := range states {
					state := id
					if box == "outbox" && id == "processed" {
						state = "published"
					}
					require.Equal(t, []string{id}, listedIDs(b.get(t, box+"?state="+state+"&"+filter, http.StatusOK)), "%s %s", box, state)
					require.Contains(t, all, id+`</a> <span class="state s-`+state+`">`)
				}
			}

			for _, other := range []string{"topic=other", "error=other", "metadata=correlation_id%3Dc%26527"} {
				for _, state := range []string{"any", "dead"} {
					page := b.get(t, box+"?payload=526&state="+state+"&"+other, http.StatusOK)
					require.Contains(t, page, "No message matches.")
					require.Regexp(t, "Processed broker messages keep no payload.*Encrypted", page)
				}
			}
		}
	})
}

// slowSearch makes Config.Payload take so long that each request stops after a few messages.
func slowSearch(t *testing.T) *bench {
	b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
	b.cfg.Payload = func(_ string, msg *message.Message) string {
		time.Sleep(4 * time.Second)
		return string(msg.Payload)
	}
	b.mount(t)
	return b
}

func TestE13_ActionsChangeExactlyTheMatches(t *testing.T) {
	for _, c := range []struct{ state, label string }{
		{"dead", "Replay"}, {"dead", "Discard"}, {"retrying", "Retry now"}, {"retrying", "Give up"}, {"retrying", "Cancel"},
	} {
		t.Run(c.label, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := slowSearch(t)
				defer time.Sleep(2 * time.Hour) // until the sampler stops

				var want []string
				for i := range 30 {
					id := fmt.Sprintf("m%02d", i)
					payload := "other"
					if i < 6 || i == 14 {
						want = append(want, id)
						payload = "100% 'secret'"
					}

					if c.state == "dead" {
						b.die(t, "billing", id, "no rate")
					} else {
						b.postpone(t, id, time.Hour)
					}

					// The database's clock does not advance with the test's, so age the dead messages.
					_, err := b.db.Exec("UPDATE inbox_stored SET payload = ?, finished_at = finished_at - 3600000000 WHERE message_id = ?", []byte(payload), id)
					require.NoError(t, err)
				}

				page := b.get(t, "inbox?state="+c.state+"&topic=orders&payload="+url.QueryEscape("0% 'secret"), http.StatusOK)
				require.Contains(t, page, "Searched 8 messages")
				require.NotContains(t, page, "No message matches")

				var found []string
				var confirm string
				for next := linkTo(page, "Continue searching"); next != ""; next = linkTo(page, "Continue searching") {
					page = b.get(t, next, http.StatusOK)
					found = append(found, listedIDs(page)...)
					confirm = cmp.Or(confirm, linkTo(page, c.label+": all matching …"))
				}

				require.ElementsMatch(t, want, found)

				page = b.get(t, confirm, http.StatusOK)
				require.Empty(t, fields(page), "an action cannot be confirmed before its first match is shown")

				page = b.get(t, linkTo(page, "Continue searching"), http.StatusOK)
				require.Contains(t, page, "<strong>1&#43;</strong>")

				for len(fields(page)) > 0 {
					page = b.post(t, "change", http.StatusOK, append(fields(page), "typed", "1")...)
				}

				require.Contains(t, page, "<strong>7</strong> of <strong>7</strong>")
				log := fmt.Sprint(b.log)
				require.ElementsMatch(t, want, regexp.MustCompile(`\bm\d\d\b`).FindAllString(log, -1))
				require.Contains(t, log, "payload=redacted")
				require.NotContains(t, log, "secret")
			})
		})
	}
}

func TestE13_SearchNeedsThePayloadPermission(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "a", "no rate")
	b.storeBoth(t, "b", "526", time.Time{})
	b.access.Payloads = false

	for _, name := range []string{"payload", "metadata"} {
		for _, path := range []string{"inbox?", "outbox?state=any&", "confirm?box=inbox&action=replay&all=1&"} {
			b.get(t, path+name+"=k%3Dsecret", http.StatusForbidden)
		}
		b.post(t, "change", http.StatusForbidden, "box", "inbox", "action", "replay", "all", "1", name, "k=secret")
		b.get(t, "failures?"+name+"=k%3Dsecret", http.StatusBadRequest)
	}

	require.NotContains(t, fmt.Sprint(b.log), "secret")
	require.NotContains(t, b.get(t, "inbox", http.StatusOK), "Payload contains")
	require.NotContains(t, b.get(t, "find?id=526", http.StatusOK), "payload=")
	require.Contains(t, b.get(t, "find?id=526", http.StatusOK), "Payloads were not searched")
	require.NotContains(t, b.get(t, "outbox/1", http.StatusOK), "correlation")
}

func TestE13_HiddenContentDoesNotMatch(t *testing.T) {
	b := onSQLite(t)
	b.cfg.Payload = func(_ string, msg *message.Message) string {
		if msg.UUID == "malformed" {
			panic("cannot decode")
		}
		return "decoded " + strings.ReplaceAll(string(msg.Payload), "4111", "****")
	}

	b.serve(t)
	for _, id := range []string{"card", "malformed", "erased"} {
		b.storeBoth(t, id, "4111", time.Time{})
	}

	_, err := b.outbox.Erase(t.Context(), inbox.Erasure{MessageID: "erased"})
	require.NoError(t, err)
	require.Empty(t, listedIDs(b.get(t, "outbox?state=any&payload=4111", http.StatusOK)))
	require.Contains(t, b.get(t, "confirm?box=inbox&action=cancel&state=pending&all=1&payload=4111", http.StatusOK), "no matching messages")

	page := b.get(t, "outbox?state=any&payload=decoded", http.StatusOK)
	require.Equal(t, []string{"card"}, listedIDs(page))
	require.Contains(t, page, "The search skipped 1 of them")

	queue := rowformat.RetryQueue("billing")
	b.postpone(t, "with-header", time.Hour)
	msg := message.NewMessage("with-header", nil)
	origin := rowformat.Origin{Broker: true, Edited: true}
	_, err = b.db.Exec("UPDATE inbox_stored SET metadata = ? WHERE consumer = ?", rowformat.Encode(queue, msg.UUID, msg, origin), queue)
	require.NoError(t, err)

	header := rowformat.EncodeMap(queue, msg.UUID, msg, origin)
	require.NotEmpty(t, header)

	for key, value := range header {
		require.Empty(t, listedIDs(b.get(t, "inbox?state=any&metadata="+url.QueryEscape(key+"="+value), http.StatusOK)))
	}
}

func TestE13_HeaderBoxLeadsToTheMessageAndItsRelatives(t *testing.T) {
	b := onSQLite(t)
	b.storeBoth(t, "a", "526", time.Time{})
	b.storeBoth(t, "b", "527", time.Time{})
	_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "keyed", Message: message.NewMessage("c", nil), IdempotencyKey: "pay-9"})
	require.NoError(t, err)
	require.Contains(t, b.get(t, "find?id=pay-9", http.StatusOK), "for topic keyed")

	results := b.get(t, "find?id=+526+", http.StatusOK)
	require.Equal(t, []string{"a", "a"}, listedIDs(results))
	for _, box := range []string{"inbox", "outbox"} {
		page := b.get(t, linkTo(results, box+" 1"), http.StatusOK)
		for _, label := range []string{"Inbox messages", "Outbox messages"} {
			require.Equal(t, []string{"a"}, listedIDs(b.get(t, linkTo(page, label), http.StatusOK)))
		}
	}
}

func TestMessageURLSurvivesAReplay(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		const id = "a&b/ü"
		b.access.User = ""

		for _, name := range []string{"mailing", "billing"} {
			b.die(t, name, id, "no rate")
			b.stage(t, name, id)
		}

		_, err := b.db.Exec("UPDATE outbox_messages SET state = 'dead', last_error = 'no rate', finished_at = due_at")
		require.NoError(t, err)

		for _, box := range []string{"inbox", "outbox"} {
			list := b.get(t, box, http.StatusOK)
			require.Contains(t, b.get(t, linkTo(list, "1"), http.StatusOK), `<p class="status">Dead in `)

			b.post(t, "change", http.StatusOK, "box", box, "action", "replay", "seq", "1")
			b.post(t, box+"/2/edit", http.StatusOK, "payload", "{}")

			for number, name := range map[string]string{"1": "mailing", "2": "billing"} {
				page := b.get(t, linkTo(list, number), http.StatusOK)
				require.Regexp(t, `<p class="id">\S+ <span class="state s-pending">`, page)
				require.Contains(t, page, "<dd>"+name+"</dd>")
				require.Contains(t, page, "by an unnamed console user")
			}

			b.get(t, box+"/1", http.StatusNotFound)
		}

		require.Contains(t, b.get(t, "inbox/99?id=gone&consumer=billing", http.StatusOK), "Nothing found.")
	})
}

func TestE13_OriginalOfAnEditedMessageIsRedacted(t *testing.T) {
	b := onSQLite(t)
	b.storeBoth(t, "a", "secret", time.Time{})
	_, err := b.db.Exec("UPDATE outbox_messages SET state = 'dead', last_error = 'rejected', finished_at = due_at")
	require.NoError(t, err)

	b.post(t, "outbox/1/edit", http.StatusOK, "metadata", "{}")

	b.cfg.Payload = func(topic string, msg *message.Message) string {
		if topic == "orders" {
			return "hidden"
		}
		return string(msg.Payload)
	}

	b.serve(t)
	page := b.get(t, "outbox?state=any&topic=orders&payload=hidden", http.StatusOK)
	require.Len(t, listedIDs(page), 2)
	require.NotContains(t, page, "secret")
}

func TestE13_TruncationDoesNotAffectASearch(t *testing.T) {
	b := onSQLite(t)
	b.cfg.Payload = func(string, *message.Message) string { return strings.Repeat("x", 1<<20) + "needle" }
	b.serve(t)
	b.die(t, "billing", "a", "no rate")
	require.Empty(t, listedIDs(b.get(t, "inbox?payload=more+bytes", http.StatusOK)))
	require.Len(t, listedIDs(b.get(t, "inbox?payload=needle", http.StatusOK)), 1)
}

func TestE13_SearchAdvancesDespiteATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := slowSearch(t)
		defer time.Sleep(2 * time.Hour) // until the sampler stops

		b.cfg.Timeout = time.Second
		b.mount(t)
		b.storeBoth(t, "a", "526", time.Time{})
		b.storeBoth(t, "b", "526", time.Time{})
		_, err := b.db.Exec("UPDATE outbox_messages SET state = 'forwarded', finished_at = due_at")
		require.NoError(t, err)

		page := b.get(t, "outbox?state=any&payload=526", http.StatusOK)
		require.Equal(t, []string{"b"}, listedIDs(page))
		require.Contains(t, page, "its limit at message 2.")
		require.Equal(t, []string{"a"}, listedIDs(b.get(t, linkTo(page, "Continue searching"), http.StatusOK)))

		b.postpone(t, "c", time.Hour)
		_, err = b.db.Exec("UPDATE inbox_stored SET payload = CAST('526' AS BLOB)")
		require.NoError(t, err)
		require.Contains(t, b.get(t, "confirm?box=inbox&action=cancel&state=retrying&all=1&payload=526", http.StatusOK), "Cancel <strong>1")
	})
}

func TestE13_ConfirmedMatchesAreNotSearchedAgain(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "526", "no rate")
	b.die(t, "billing", "527", "no rate")
	confirm := b.get(t, "confirm?box=inbox&action=replay&all=1&payload=526", http.StatusOK)
	require.Contains(t, html.UnescapeString(confirm), `{"order":"<mark>526</mark>"}`)
	require.NotContains(t, b.post(t, "change", http.StatusOK, fields(confirm)...), "Searched")
	require.Equal(t, []string{"527"}, b.dead(t))
}

// Removing a failed message unblocks the next of its ordering key, which can then fail too.
func TestE13_ActionSkipsMessagesThatFirstFailMeanwhile(t *testing.T) {
	for _, action := range []string{"cancel", "give-up"} {
		synctest.Test(t, func(t *testing.T) {
			b := slowSearch(t)
			fail := func(ids ...string) {
				for _, id := range ids {
					b.postpone(t, id, time.Hour)
				}
				_, err := b.db.Exec("UPDATE inbox_stored SET payload = CAST('526' AS BLOB)")
				require.NoError(t, err)
			}

			fail("a", "b", "c", "d", "e", "f")
			page := b.post(t, "change", http.StatusOK, "box", "inbox", "action", action, "state", "retrying", "all", "1", "payload", "526", "count", "6")
			require.Contains(t, page, "paused at its search limit")

			fail("g")
			for len(fields(page)) > 0 {
				page = b.post(t, "change", http.StatusOK, fields(page)...)
			}

			require.Contains(t, page, "<strong>6</strong> of <strong>6</strong>", action)
		})
	}
}
