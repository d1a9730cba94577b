//go:build release

package browser

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// addWaiting adds the scheduled outbox messages 1 to 3, of the tenant acme.
func (s *site) addWaiting(t *testing.T) {
	for _, id := range []string{"timeout-1", "timeout-2", "timeout-3"} {
		_, err := s.outbox.AppendOwn(t.Context(), outboxstore.Envelope{
			Topic: "orders.timeouts", Tenant: "acme", Message: message.NewMessage(id, []byte(`{"order":"secret"}`)), DueAt: time.Now().Add(time.Hour),
		})
		require.NoError(t, err)
	}
}

func (s *site) outgoing(t *testing.T, id string) inbox.Finding {
	found, err := s.outbox.Find(t.Context(), inbox.Lookup{MessageID: id})
	require.NoError(t, err)
	require.Len(t, found, 1)
	return found[0]
}

// pauses returns the name, user and reason of every pause.
func (s *site) pauses(t *testing.T) (all []string) {
	consumers, err := s.inbox.Pauses(t.Context())
	require.NoError(t, err)
	topics, err := s.outbox.Pauses(t.Context())
	require.NoError(t, err)
	for _, p := range append(consumers, topics...) {
		all = append(all, p.Name+"/"+p.By+"/"+p.Reason)
	}
	return all
}

// submit types text into a field and presses Enter, which submits its form.
func (p *person) submit(field, text string) {
	p.t.Helper()
	p.leave(chromedp.SendKeys(chromedp.CSS("main input[name="+field+"]"), text+kb.Enter))
}

func TestF1_F2_OperatorPausesAndResumes(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	p.open("")
	p.clickAt(`//a[@aria-label="Pause billing"]`)

	p.submit("reason", "outage")
	require.Contains(t, p.text(), "Consumer “billing” is paused.")

	p.fits("paused")
	p.click("Back to the overview")
	require.Regexp(t, `billing paused\s+by ann since .* UTC: outage`, p.text())

	p.submit("name", "orders.*")
	require.Equal(t, []string{"billing/ann/outage", "orders.*/ann/"}, s.pauses(t))

	for _, name := range []string{"billing", "orders.*"} {
		p.open("")
		p.clickAt(`//button[@aria-label="Resume ` + name + `"]`)
		require.Contains(t, p.text(), "was resumed")
	}

	require.Empty(t, s.pauses(t))
}

func TestF3_F5_OperatorCancelsReschedulesAndErases(t *testing.T) {
	s := newSite(t)
	s.addWaiting(t)
	p := start(t, s.url)
	p.open("outbox/1")

	p.submit("due", "2099-01-31 16:30")
	require.Contains(t, p.text(), "with a time zone, such as")

	p.fits("reschedule")
	p.do(chromedp.Focus(chromedp.CSS("input[name=due]")), press(kb.End))
	p.submit("due", " +02:00")
	require.Equal(t, time.Date(2099, 1, 31, 14, 30, 0, 0, time.UTC), s.outgoing(t, "timeout-1").At.UTC(), p.text())

	// One of the selected messages is canceled elsewhere before the user confirms.
	p.open("outbox?state=scheduled")
	p.do(chromedp.Click(chromedp.CSS(`input[name=seq][value="1"]`)), chromedp.Click(chromedp.CSS(`input[name=seq][value="2"]`)))
	p.click("Cancel: selected")
	p.fits("cancel")
	_, err := s.outbox.Cancel(t.Context(), "orders.timeouts", "timeout-2")
	require.NoError(t, err)

	p.answer()
	require.Regexp(t, `1 of 2 messages canceled.\s+Message 2 was not canceled: it is already canceled.`, p.text())
	require.Equal(t, inbox.StateCanceled, s.outgoing(t, "timeout-1").State)

	p.clickAt(`//header//a[.="Erase"]`)
	p.submit("tenant", "acme")
	require.Regexp(t, `Outbox\s+3\s+1\s+0`, p.text())

	p.fits("erase-confirm")
	p.submit("typed", "yes")
	require.False(t, s.outgoing(t, "timeout-3").Erased)

	p.submit("typed", "erase")
	require.Contains(t, p.text(), "was erased.")

	p.fits("erase-done")
	p.open("outbox/3")
	require.Contains(t, p.text(), "of this message were erased")
	require.Zero(t, ask[int](p, `document.querySelectorAll("main button:not(.id button), main a.button, .payload").length`))
}

func TestF6_OperatorFixesInvalidJSON(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	p.open("inbox/17")
	p.click("Edit …")
	ask[string](p, `document.querySelector("textarea[name=payload]").value = '{"order":17,}'`)

	p.click("Save and replay")
	require.Regexp(t, `line 1, column 1[23]: invalid character`, p.text()) // the column depends on the Go release

	p.fits("edit")
	require.Equal(t, `{"order":17}`, ask[string](p, `{ const field = document.querySelector("textarea[name=payload]"); field.value = field.value.replace(",}", "}") }`))

	p.click("Save and replay")
	require.Contains(t, p.text(), "was edited and replayed")
}

func TestE8_ControlsWorkWithoutScript(t *testing.T) {
	s := newSite(t)
	s.addWaiting(t)
	p := start(t, s.url)
	_, err := chromedp.Call(p.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	require.NoError(t, err)

	p.do(chromedp.Navigate(s.url+"outbox/1"), chromedp.Click(chromedp.CSS(`form[action$="dry-run"] button`)),
		chromedp.SendKeys(chromedp.CSS("input[name=typed]"), "erase"+kb.Enter), ready("[role=status]"))
	require.True(t, s.outgoing(t, "timeout-1").Erased)
	require.False(t, s.outgoing(t, "timeout-2").Erased)
}

func TestE3_ReadersSeePausesButHaveNoControls(t *testing.T) {
	s := newSite(t)
	s.addWaiting(t)
	_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "billing", By: "ann", Reason: "outage"})
	require.NoError(t, err)

	_, err = s.outbox.Pause(t.Context(), inbox.Pause{Name: "orders.*", By: "ann", Reason: "outage"})
	require.NoError(t, err)
	s.readOnly.Store(true)

	p := start(t, s.url)
	for _, path := range []string{"", "inbox", "outbox?state=scheduled", "outbox/1"} {
		p.open(path)
		text := p.text()
		require.Regexp(t, `paused\s+by ann since .* UTC: outage`, text, path)
		require.NotContains(t, text, `{"order"`, path)
		require.Empty(t, ask[[]string](p, `[...document.querySelectorAll("form[method=post] button:not([hidden]), a[href*=pause], a[href*=confirm], a[href*=erase], .preview")].map(e => e.outerHTML)`), path)
	}

	before := s.outgoing(t, "timeout-1")

	for path, form := range map[string]string{
		"inbox/pause": "name=mailing", "inbox/resume": "name=billing", "outbox/pause": "name=*", "outbox/resume": "name=orders.*",
		"outbox/1/reschedule": "due=now", "change": "box=outbox&action=cancel&state=scheduled&seq=1&count=1",
		"erase/dry-run": "tenant=acme", "erase": "tenant=acme&typed=erase", "inbox/17/edit": "payload={}",
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.url+path, strings.NewReader(form))
		require.NoError(t, err)
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)

		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusForbidden, response.StatusCode, path)
	}

	after := s.outgoing(t, "timeout-1")
	after.Now = before.Now
	require.Equal(t, before, after)
	require.Equal(t, []string{"billing/ann/outage", "orders.*/ann/outage"}, s.pauses(t))
}
