//go:build release

package browser

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// patience is the timeout for one page, generous enough for a busy machine.
const patience = 2 * time.Minute

// script is an XSS payload for message fields. It opens a dialog if a page fails to escape it.
const script = `"'><script>alert(1)</script><img src=x onerror=alert(2)>`

// site is a page over 500 dead messages of three errors, one of which is a script.
type site struct {
	db       *sql.DB
	inbox    *inboxstore.Store
	outbox   *outboxstore.Store
	readOnly atomic.Bool
	url      string
}

func newSite(t *testing.T) *site {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	for _, kind := range []struct {
		n    int
		text string
	}{{300, "'order ' || i || ': rate is missing'"}, {150, "'no customer cus_' || i || 'x' || i || 'y'"}, {49, "'payment service: 503 after ' || i || ' ms'"}} {
		_, err := db.Exec(fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
			INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, rejections, last_error, finished_at)
			SELECT 'billing', 'orders', 'message-%d-' || i, CAST('{"order":' || i || ',"total":12345678901234567890}' AS BLOB), '{"trace":"00-0af7651916cd43dd8448eb211c80319c"}',
			       'dead', 3, %s, CAST(unixepoch('subsec') * 1000000 AS INTEGER) - i * 600000000 FROM n`, kind.n, kind.n, kind.text))
		require.NoError(t, err)
	}

	work := uow.New(uow.SQL(db), dialect.SQLite)
	s := &site{db: db, inbox: inboxstore.New(work), outbox: outboxstore.New(work)}
	require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), inbox.Dead{
		Consumer: script, MessageID: script, Topic: script, Payload: []byte("</textarea>" + script), Metadata: map[string]string{script: script},
		Error: script, Attempts: 1, Tenant: script, IdempotencyKey: script,
	}))

	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		_, err := s.inbox.TryBegin(ctx, inbox.Key{Consumer: "mailing", MessageID: "handled"})
		return err
	}))

	_, err = db.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'timeout');
		INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, finished_at, erased_at)
		VALUES (9000, 'billing', 'orders', 'timeout', x'', '{}', 'canceled', 1, 1)`)
	require.NoError(t, err)

	page, err := console.New(console.Config{Inbox: s.inbox, Outbox: s.outbox, Timeout: patience, Access: func(*http.Request) console.Access {
		access := console.Operator
		if s.readOnly.Load() {
			access = console.ReadOnly
		}
		access.User = "ann"
		return access
	}})
	require.NoError(t, err)

	mux := http.NewServeMux()
	mux.Handle("/messages/", http.StripPrefix("/messages", page))

	server := httptest.NewServer(mux)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})

	s.url = server.URL + "/messages/"
	return s
}

// E2, E3: an on-call operator inspects, replays and discards dead messages.
func TestE2_E3_OperatorAtNight(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	text := p.openUntil("", "rate is missing")
	for _, part := range []string{"billing", "499", "order #: rate is missing", "300", "no customer cus_#", "payment service: 503 after # ms"} {
		require.Contains(t, text, part)
	}

	// Open a failure group and replay one of its messages.
	p.click("payment service")
	p.leave(chromedp.Click(chromedp.CSS("a.open")))
	require.Contains(t, p.text(), "12345678901234567890", "numbers are as they were sent")
	p.click("Replay")
	require.Contains(t, p.text(), "1 of 1 message replayed.")

	// A second tab acts on a list that the first tab has made stale.
	other := p.another()
	other.open("inbox?state=dead&error=payment")
	other.do(chromedp.Click(chromedp.CSS("tbody tr:nth-child(1) input[name=seq]")), chromedp.Click(chromedp.CSS("tbody tr:nth-child(2) input[name=seq]")))
	seq := ask[string](other, `document.querySelector("input[name=seq]").value`)
	p.open("inbox/" + seq)
	p.click("Replay")
	other.click("Replay: selected")
	require.Contains(t, other.text(), "1 of 2 messages replayed.")
	require.Contains(t, other.text(), "Message "+seq+" was not found.")

	// A time range, which the confirmation repeats.
	p.open("inbox?error=rate")
	require.Contains(t, p.text(), `{"order":1,`, "a preview")
	p.click("Last day")
	require.Contains(t, p.text(), "Messages that became dead from ")
	p.leave(chromedp.SendKeys(chromedp.CSS("input[name=to]"), "23h"+kb.Enter))
	p.click("Replay: all matching")
	require.Regexp(t, `Replay (6|\d+\+) messages in the inbox.* that became dead from .* to `, p.text())
	p.open("inbox?state=processed")
	require.Contains(t, p.text(), "timeout canceled erased")

	// Replay a whole group.
	p.openUntil("failures", "no customer")
	p.clickAt(`//tr[contains(., "no customer")]//a[contains(., "Replay")]`)
	require.Contains(t, p.text(), "messages in the inbox")
	p.answer()
	require.Contains(t, p.text(), "150 of 150 messages replayed.")

	// An irreversible action requires typing the number of messages.
	p.openUntil("failures", "rate is missing")
	p.clickAt(`//tr[contains(., "rate is missing")]//a[contains(., "Discard")]`)
	p.do(chromedp.SendKeys(chromedp.CSS("input[name=typed]"), "30"))
	p.answer()
	require.Contains(t, p.text(), "type the number of messages to confirm")
	p.do(chromedp.SendKeys(chromedp.CSS("input[name=typed]"), ask[string](p, `document.querySelector("input[name=count]").value`)))
	p.answer()
	require.Contains(t, p.text(), "300 of 300 messages discarded.")
	require.NotContains(t, p.openUntil("", "No dead or retrying messages", "alert(#)"), "rate is missing")
}

// E3: a read-only user sees no action buttons, and the server denies the user's change requests.
func TestE3_ReadersChangeNothing(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	p.open("inbox")
	s.readOnly.Store(true)
	p.do(chromedp.Click(chromedp.CSS("input[name=seq]")))

	p.click("Replay: selected") // the page was loaded before the user became read-only
	require.Contains(t, p.text(), "Permission denied")

	for _, path := range []string{"", "failures", "inbox", "inbox/1"} {
		p.open(path)
		require.Empty(t, ask[[]string](p, `[...document.querySelectorAll("main button, main a.button")].map(b => b.textContent).filter(t => /Replay|Discard|Requeue|Download/.test(t))`), path)
		require.NotContains(t, p.text(), `{"order"`, path)
	}

	rows, err := s.inbox.ListDead(t.Context(), inboxstore.DeadFilter{Limit: 1, After: 499})
	require.NoError(t, err)
	require.Len(t, rows, 1, "nothing was changed")
}

// E4: message fields are escaped on every page, so they cannot open dialogs or inject elements.
func TestE4_ScriptsStayText(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	for _, path := range []string{"", "failures", "inbox", "inbox/500", "inbox?consumer=%22%3E%3Cscript%3E", "find?id=%22%27%3E%3Cscript%3Ealert%281%29%3C%2Fscript%3E%3Cimg+src%3Dx+onerror%3Dalert%282%29%3E", "find?id=%3Cimg+src%3Dx"} {
		p.open(path)
		require.Equal(t, 0, ask[int](p, `document.querySelectorAll("img, body script").length`), path)
	}
	p.open("inbox/500")
	require.Contains(t, p.text(), "</textarea>"+script)
}

// E8: the documented keyboard shortcuts work.
func TestE8_Keys(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	p.open("")
	p.leave(press("g"), press("i"))

	p.do(press("j"), press("j"), press("x"))
	require.Equal(t, 1, ask[int](p, `[...document.querySelectorAll("input[name=seq]")].findIndex(t => t.checked)`))

	p.do(press("?"), chromedp.WaitVisible(chromedp.CSS("#keys")), press(kb.Escape), chromedp.WaitNotVisible(chromedp.CSS("#keys")), ready("body:not(:has(:focus))"))
	p.leave(press(kb.Enter))
	require.Contains(t, p.text(), "Edit and replay")

	p.leave(press("/"), press("handled"+kb.Enter))
	require.Contains(t, p.text(), "processed by consumer mailing ")
}

// E8: the console works without JavaScript.
func TestE8_WithoutScript(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	_, err := chromedp.Call(p.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	require.NoError(t, err)
	p.do(chromedp.Navigate(s.url+"inbox/17"), ready(".payload"), chromedp.Click(chromedp.CSS("button[value=replay]")), ready("[role=status]"))
	require.Contains(t, p.text(), "1 of 1 message replayed.")
}

// E2: auto-refresh does not resubmit a denied or failed change, which would replay or discard messages without a click.
func TestE2_RefreshSendsNoChangeAgain(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	p.open("inbox")
	ask[string](p, `sessionStorage.setItem("refresh", "60"); "set"`) // as the list in the header does
	p.open("inbox")
	p.do(chromedp.Click(chromedp.CSS("input[name=seq]")))
	s.readOnly.Store(true)

	p.click("Replay: selected")
	require.Contains(t, p.text(), "Permission denied")

	s.readOnly.Store(false)
	if ask[string](p, `document.getElementById("refresh").value`) != "0" { // auto-refresh is on, so wait for it
		ask[string](p, `document.body.dataset.left = "yes"`)
		p.do(ready("body:not([data-left]) " + scripted))
	}

	rows, err := s.inbox.ListDead(t.Context(), inboxstore.DeadFilter{Limit: 1, After: 499})
	require.NoError(t, err)
	require.Len(t, rows, 1, "nobody has clicked: %s", p.text())
}

// E8: no keyboard shortcut changes data. By default, Enter on a focused checkbox would submit its form with the first
// button, which replays the selected messages.
func TestE8_EnterReplaysNothing(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	p.open("inbox")
	p.do(chromedp.Click(chromedp.CSS("tbody tr:nth-child(2) input[name=seq]")))
	p.leave(press("j"), press(kb.Enter)) // the shortcuts for "next row" and "open row"

	total := 0
	for after := int64(0); ; {
		rows, err := s.inbox.ListDead(t.Context(), inboxstore.DeadFilter{Limit: 1000, After: after})
		require.NoError(t, err)
		total += len(rows)

		if len(rows) < 1000 {
			break
		}

		after = rows[len(rows)-1].Seq
	}

	require.Equal(t, 500, total, "nobody has clicked Replay: %s", p.text())
}
