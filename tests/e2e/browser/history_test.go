//go:build release

package browser

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the fixture of the tests that use Back and reload, with and without JavaScript.

// session is a browser tab and a console on an empty database. Unlike those of [person], its steps also work without
// JavaScript.
type session struct {
	*person
	db        *sqlx.DB
	inbox     *inboxstore.Store
	outbox    *outboxstore.Store
	log       *testlog.Logger
	hasScript bool
}

// inEverySession runs a test on SQLite and PostgreSQL, each with and without JavaScript.
func inEverySession(t *testing.T, b sharedBrowser, test func(*testing.T, *session)) {
	testutil.Extended(t)

	for mode, hasScript := range map[string]bool{"with JavaScript": true, "without JavaScript": false} {
		t.Run("sqlite "+mode, func(t *testing.T) {
			test(t, newSession(t, b, fixture.OpenSQLite(t), dialect.SQLite, hasScript))
		})
		t.Run("postgres "+mode, func(t *testing.T) {
			test(t, newSession(t, b, fixture.NewPostgres(t), dialect.Postgres, hasScript))
		})
	}
}

func newSession(t *testing.T, b sharedBrowser, db *sqlx.DB, d dialect.Dialect, hasScript bool) *session {
	work := uow.New(uow.SQL(db.DB), d)
	s := &session{db: db, inbox: inboxstore.New(work), outbox: outboxstore.New(work), log: testlog.New(), hasScript: hasScript}

	handler, err := console.New(console.Config{
		Inbox:   s.inbox,
		Outbox:  s.outbox,
		Logger:  s.log,
		Timeout: patience,
		Access:  func(*http.Request) console.Access { return console.Operator },
	})
	require.NoError(t, err)

	server := httptest.NewServer(http.StripPrefix("/messages", handler))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})

	ctx, err := b()
	require.NoError(t, err)
	s.person = tab(t, ctx, server.URL+"/messages/")
	_, err = chromedp.Call(s.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !hasScript})
	require.NoError(t, err)

	return s
}

// navigate runs a step that leaves the page, and waits until another document has loaded. That can be the browser's
// own error page.
func (s *session) navigate(step func()) {
	s.t.Helper()

	// Each departure has its own mark, because Back can restore a document that has an earlier one.
	mark := rand.Text()
	ask[string](s.person, fmt.Sprintf(`document.departure = %q`, mark))
	step()

	hasArrived := chromedp.Evaluate[bool](fmt.Sprintf(`document.departure !== %q && document.readyState === "complete"`, mark))
	testutil.Eventually(s.t, "the next page", func() bool {
		ctx, cancel := context.WithTimeout(s.ctx, patience)
		defer cancel()

		arrived, err := chromedp.Run(ctx, hasArrived) // fails while the document is being replaced
		return err == nil && arrived
	}, testutil.Within(patience))
}

// depart runs a script that leaves the page, and waits for the next page.
func (s *session) depart(script string) {
	s.t.Helper()
	s.navigate(func() {
		ctx, cancel := context.WithTimeout(s.ctx, patience)
		defer cancel()

		// If the next page arrives before the script's result, Chromium reports an error instead of the result.
		_, err := chromedp.Run(ctx, chromedp.Evaluate[bool](script+"; true"))
		if err != nil {
			require.ErrorContains(s.t, err, "Inspected target navigated or closed")
		}
	})
}

// visit opens a page of the console.
func (s *session) visit(path string) {
	s.t.Helper()
	s.depart(fmt.Sprintf(`location.href = %q`, s.url+path))
}

// choose clicks the first button or link whose text starts with label, and waits for the next page.
func (s *session) choose(label string) {
	s.t.Helper()

	control := fmt.Sprintf(`[...document.querySelectorAll("main button, main a")].find(c => c.textContent.startsWith(%q))`, label)
	if ask[bool](s.person, control+` === undefined`) {
		require.Failf(s.t, "missing control", "no %q in: %s", label, s.shown())
	}

	s.depart(control + `.click()`)
}

// fill replaces the text of a field.
func (s *session) fill(name, text string) {
	s.t.Helper()
	ask[string](s.person, fmt.Sprintf(`document.querySelector("main [name=%s]:not([type=hidden])").value = %q`, name, text))
}

// tick selects the message with this ID in a list.
func (s *session) tick(id string) {
	s.t.Helper()
	s.do(chromedp.Click(`//tr[contains(., "` + id + `")]//input[@name="seq"]`))
}

// shown returns the text of the page.
func (s *session) shown() string {
	s.t.Helper()
	return ask[string](s.person, `document.body.innerText`)
}

// reload reloads the page. A headless browser agrees to send a form again, as a hurried user does.
func (s *session) reload() {
	s.t.Helper()
	s.navigate(func() {
		_, err := chromedp.Call(s.ctx, page.Reload, page.ReloadParams{})
		require.NoError(s.t, err)
	})
}

// back presses Back. If the browser then offers to send a form again, back accepts.
func (s *session) back() {
	s.t.Helper()
	s.depart(`history.back()`)

	if strings.HasPrefix(ask[string](s.person, `location.href`), "chrome-error:") {
		s.reload()
	}
}

// addDead adds a dead inbox message of the tenant acme.
func (s *session) addDead(id string, payload []byte) {
	require.NoError(s.t, inboxtest.Protocol(s.inbox).Bury(s.t.Context(), inbox.Dead{
		Consumer: "billing", Topic: "orders", MessageID: id, Tenant: "acme", Payload: payload, Error: "no rate", Attempts: 1,
	}))
}

// addRetrying adds an inbox message that is retried in an hour.
func (s *session) addRetrying(id string) {
	failed := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", Error: "no rate"}
	_, _, err := inboxtest.Protocol(s.inbox).Postpone(s.t.Context(), failed, func(int) time.Duration { return time.Hour })
	require.NoError(s.t, err)
}

// addScheduled adds an outbox message that is due in an hour.
func (s *session) addScheduled(id string) {
	_, err := s.outbox.AppendOwn(s.t.Context(), outboxstore.Envelope{
		Topic: "orders", Message: message.NewMessage(id, []byte("{}")), DueAt: time.Now().Add(time.Hour),
	})
	require.NoError(s.t, err)
}

// addUnpublishable adds a dead outbox message.
func (s *session) addUnpublishable(id string) {
	s.addScheduled(id)
	_, err := s.db.Exec(s.db.Rebind(`UPDATE outbox_messages SET state = 'dead', last_error = 'refused', finished_at = due_at WHERE message_id = ?`), id)
	require.NoError(s.t, err)
}
