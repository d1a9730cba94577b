//go:build extended

package control_test

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// listsSite is a console for an operator. These tests cover the SQL of each dialect, and package
// console tests the rest.
type listsSite struct{ http.Handler }

func newListsSite(t testing.TB, s stores, configure func(*console.Config)) listsSite {
	cfg := console.Config{
		Inbox: inboxstore.New(s.work), Outbox: outboxstore.New(s.work), Logger: watermill.NopLogger{}, Timeout: time.Minute,
		Access: func(*http.Request) console.Access { return console.Operator },
	}

	if configure != nil {
		configure(&cfg)
	}

	handler, err := console.New(cfg)
	require.NoError(t, err)
	return listsSite{handler}
}

// send posts form, or sends a GET request if form is nil.
func (s listsSite) send(t testing.TB, path string, form url.Values) (status int, page string) {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/"+path, nil)
	if form != nil {
		r = httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/"+path, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// find returns the matches of pattern on a page, each as its groups joined by spaces.
func (s listsSite) find(t *testing.T, path, pattern string) (found []string) {
	t.Helper()
	status, page := s.send(t, path, nil)
	require.Equal(t, http.StatusOK, status, page)
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		found = append(found, html.UnescapeString(strings.TrimSpace(strings.Join(m[1:], " "))))
	}
	return found
}

func listsExec(t *testing.T, s stores, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := s.db.ExecContext(t.Context(), statement)
		require.NoError(t, err, statement)
	}
}

// listsStore stores a message in the outbox and in the durable inbox of billing.
func listsStore(t *testing.T, s stores, id, payload string, due time.Time) {
	t.Helper()
	envelope := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte(payload)), DueAt: due}
	envelope.Message.Metadata.Set("kind", "order")
	_, err := outboxstore.New(s.work).AppendOwn(t.Context(), envelope)
	require.NoError(t, err)
	_, err = inboxstore.New(s.work).AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope})
	require.NoError(t, err)
}

func listsFinishAll(t *testing.T, s stores) {
	t.Helper()
	listsExec(t, s, `UPDATE outbox_messages SET state = 'forwarded', finished_at = due_at`,
		`UPDATE inbox_stored SET state = 'processed', finished_at = due_at`, `UPDATE inbox_messages SET state = 'p'`)
}

const listsLabels = `find\?id=([^"]+)">[^<]*</a>(?: <span class="state s-canceled">(\w+)</span>)?(?: <span class="state s-erased">(\w+)</span>)?`

func TestF3_F5_ConsoleLabelsCanceledAndErasedMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		ctx := t.Context()
		in := inboxstore.New(s.work)
		out := outboxstore.New(s.work)

		for _, id := range []string{"done", "erased"} {
			listsStore(t, s, id, "secret", time.Now().Add(-time.Minute))
		}

		listsFinishAll(t, s)
		listsStore(t, s, "dead", "secret", time.Now().Add(-time.Minute))
		listsExec(t, s, `UPDATE outbox_messages SET state = 'dead', finished_at = due_at, last_error = 'secret' WHERE message_id = 'dead'`,
			`UPDATE inbox_stored SET state = 'dead', finished_at = due_at, last_error = 'secret' WHERE message_id = 'dead'`,
			`DELETE FROM inbox_messages WHERE message_id = 'dead'`)

		for _, id := range []string{"canceled", "both", "unfinished"} {
			listsStore(t, s, id, "secret", time.Now().Add(time.Hour))
		}

		for _, id := range []string{"canceled", "both"} {
			require.NoError(t, s.work.Do(ctx, func(ctx context.Context) error {
				_, err1 := in.Cancel(ctx, "billing", id)
				_, err2 := out.Cancel(ctx, "orders", id)
				return errors.Join(err1, err2)
			}))
		}

		for _, id := range []string{"erased", "dead", "both", "unfinished"} {
			_, err1 := in.Erase(ctx, inbox.Erasure{MessageID: id})
			_, err2 := out.Erase(ctx, inbox.Erasure{MessageID: id})
			require.NoError(t, errors.Join(err1, err2))
		}

		site := newListsSite(t, s, nil)
		for _, box := range []struct{ name, table, state string }{{"inbox", "inbox_stored", "processed"}, {"outbox", "outbox_messages", "published"}} {
			require.ElementsMatch(t, []string{"done", "erased  erased", "canceled canceled", "both canceled erased", "unfinished canceled erased", "dead canceled erased"},
				site.find(t, box.name+"?state="+box.state, listsLabels), box.name)

			for id, want := range map[string]string{"done": box.state, "canceled": "canceled", "erased": "erased", "dead": "canceled erased"} {
				var seq string
				require.NoError(t, s.db.QueryRowContext(ctx, `SELECT seq FROM `+box.table+` WHERE message_id = '`+id+`'`).Scan(&seq))
				require.Equal(t, []string{want}, site.find(t, box.name+"/"+seq, `class="id">\w+ <span[^>]*>(\w+)</span>(?: <span[^>]*>(\w+)<)?`))
				require.Equal(t, strings.Contains(want, "erased"), site.find(t, box.name+"/"+seq, "secret") == nil)
			}
		}
	})
}

func TestF3_ConsolePagesThroughFinishedAndCanceledMessagesTogether(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var want []string
		start := time.Now().Add(-time.Hour)
		for i := range 60 {
			id := fmt.Sprintf("m%02d", i)
			listsStore(t, s, id, "needle", start.Add(time.Duration(i/4)*time.Second)) // some times are equal
			want = append(want, id)
		}
		listsFinishAll(t, s)

		for i := 0; i < len(want); i += 3 {
			for _, table := range []string{"inbox_stored", "outbox_messages"} {
				listsExec(t, s, `UPDATE `+table+` SET state = 'canceled' WHERE message_id = '`+want[i]+`'`)
			}
			want[i] += " canceled"
		}
		slices.Reverse(want)

		site := newListsSite(t, s, nil)
		for _, path := range []string{"outbox?state=published", "inbox?state=processed&payload=needle"} {
			next := site.find(t, path, `rel="next" href="\./([^"]+)"`)
			require.NotEmpty(t, next, path)
			require.Equal(t, want, append(site.find(t, path, listsLabels), site.find(t, next[0], listsLabels)...), path)
		}

		for _, path := range []string{"inbox?state=dead", "outbox?state=dead"} {
			require.Empty(t, site.find(t, path, listsLabels), path)
		}
	})
}

func TestF3_ConsoleLabelsAStrippedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		listsStore(t, s, "m", "needle", time.Now().Add(-time.Hour))
		listsFinishAll(t, s)
		listsExec(t, s, `UPDATE inbox_stored SET state = 'canceled', stripped = true, payload = '', metadata = '{}'`)

		site := newListsSite(t, s, nil)
		require.Equal(t, []string{"m canceled"}, site.find(t, "inbox?state=processed", listsLabels))
		require.Equal(t, []string{"m canceled"}, site.find(t, "inbox?state=any", listsLabels))
		require.Empty(t, site.find(t, "inbox?state=any", `(1 h ago)`), "a stripped row has no time")
	})
}

func TestE4_ListsPreviewPayloads(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		for i, payload := range []string{"{\n  \"name\": \"<Zoë>\u202e\"\n}", "\x08\x01\x00", "x" + strings.Repeat("é", 20_000), ""} {
			listsStore(t, s, fmt.Sprint(i), payload, time.Time{})
		}

		plain := newListsSite(t, s, nil)
		redacting := newListsSite(t, s, func(cfg *console.Config) {
			cfg.Payload = func(topic string, msg *message.Message) string {
				return fmt.Sprintln(topic, msg.UUID, msg.Metadata, len(msg.Payload))
			}
		})

		const previews = `class="preview"[^>]*>([^<]*)<`
		for _, path := range []string{"inbox?state=pending", "outbox?state=pending"} {
			require.Equal(t, []string{"{ \"name\": \"<Zoë>\ufffd\" }", "Binary data, 3 bytes", "x" + strings.Repeat("é", 159) + "…"}, plain.find(t, path, previews))
			require.Equal(t, []string{"orders 0 map[kind:order] 25", "orders 1 map[kind:order] 3", "Too large for a preview", "orders 3 map[kind:order] 0"},
				redacting.find(t, path, previews))
		}
	})
}

func TestE1_TimeRangeIncludesItsBounds(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		from := time.Now().UTC().Add(-time.Hour).Truncate(time.Second)
		to := from.Add(time.Minute)
		for id, due := range map[string]time.Time{"early": from.Add(-time.Microsecond), "from": from, "to": to, "late": to.Add(time.Microsecond)} {
			listsStore(t, s, id, "{}", due)
		}
		site := newListsSite(t, s, nil)
		period := "&from=" + from.Format(time.RFC3339) + "&to=" + to.Format(time.RFC3339)
		expect := func(want []string, lists ...string) {
			t.Helper()
			for _, list := range lists {
				require.Equal(t, want, site.find(t, list+period, listsLabels), list)
			}
		}
		expect([]string{"from", "to"}, "inbox?state=pending", "outbox?state=pending")

		listsExec(t, s, `UPDATE outbox_messages SET rejections = 1, last_error = 'no rate'`,
			`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, last_failed_at) SELECT consumer, message_id, topic, 1, 'no rate', due_at FROM inbox_stored`)
		expect([]string{"from", "to"}, "outbox?state=retrying")
		expect([]string{"to", "from"}, "inbox?state=retrying")
		const groups = `"Dead">(\d+)</td>\s*<td class="n" data-label="Retrying">(\d+)<`
		require.Equal(t, []string{"0 2", "0 2"}, site.find(t, "failures?"+period, groups))

		listsFinishAll(t, s)
		listsExec(t, s, `UPDATE inbox_messages SET recorded_at = (SELECT due_at FROM inbox_stored AS o WHERE o.message_id = inbox_messages.message_id)`)
		expect([]string{"to", "from"}, "inbox?state=processed", "outbox?state=published")

		listsExec(t, s, `DELETE FROM inbox_messages`, `DELETE FROM inbox_failures`,
			`UPDATE inbox_stored SET state = 'dead', last_error = 'no rate'`, `UPDATE outbox_messages SET state = 'dead'`)
		expect([]string{"to", "from"}, "inbox?state=dead", "outbox?state=dead")
		require.Equal(t, []string{"2 0", "2 0"}, site.find(t, "failures?"+period, groups))
	})
}

// The search reads a retry queue through three indexes.
func TestB8_FindByKeySearchesTheWholeRetryQueue(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		listsExec(t, s, `INSERT INTO inbox_stored (consumer, topic, message_id, idempotency_key, ordering_key, payload, metadata, rejections)
			SELECT 'billing (waits for its next try)', 'orders', id, id, CASE WHEN id = 'ordered' THEN 'k' END, '', '{}', 1
			FROM unnest(ARRAY['free', 'ordered', 'leased']) AS id`,
			`UPDATE inbox_stored SET state = 'leased', lease_token = 'r', lease_owner = 'o', lease_until = now() WHERE message_id = 'leased'`)

		for _, key := range []string{"free", "ordered", "leased"} {
			found, err := inboxstore.New(s.work).Find(t.Context(), inbox.Lookup{IdempotencyKey: key})
			require.NoError(t, err)
			require.Len(t, found, 1, key)
			require.Equal(t, key, found[0].MessageID)
		}
	}, "postgres")
}

func TestF2_ConsoleWarnsOfAnUnknownTopic(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		_, err := outboxstore.New(s.work).AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders.é", Message: message.NewMessage("1", nil)})
		require.NoError(t, err)
		site := newListsSite(t, s, nil)
		for name, unknown := range map[string]bool{"orders.é": false, "orders.*": false, "*": false, "Orders.é": true, "orders": true, "payments*": true} {
			status, page := site.send(t, "outbox/pause", url.Values{"name": {name}})
			require.Equal(t, http.StatusOK, status, page)
			require.Equal(t, unknown, strings.Contains(page, "the pause stops nothing"), name)
		}
	})
}
