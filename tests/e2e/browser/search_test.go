//go:build release

package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// An operator who knows only an order number repairs its message, and can still use the message's URL.
func TestE2_FindAndRepairAnOrder(t *testing.T) {
	s := newSite(t)
	require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), inbox.Dead{
		Consumer: "billing", Topic: "orders", MessageID: "wanted", Error: "unknown currency", Payload: []byte(`{"order":526,"currency":"EURO"}`),
	}))
	p := start(t, s.url)
	path := func() string { return strings.TrimPrefix(ask[string](p, `location.href`), s.url) }
	p.open("failures")
	p.leave(chromedp.SendKeys(chromedp.CSS("header input"), "526"+kb.Enter))
	require.Equal(t, 1, ask[int](p, `document.querySelectorAll("[data-row]").length`))

	p.fits("search")
	p.leave(chromedp.Click(chromedp.CSS("a.open")))
	linked := path()
	bare, _, _ := strings.Cut(linked, "?")
	p.open(bare)

	completed := path()
	require.Contains(t, completed, "id=wanted")

	p.click("Edit …")
	ask[string](p, `{ const field = document.querySelector("textarea[name=payload]"); field.value = field.value.replace("EURO", "EUR") }`)
	p.click("Save and replay")
	require.Contains(t, p.text(), "Message wanted was edited and replayed.")

	for _, earlier := range []string{linked, completed} {
		p.open(earlier)
		require.Contains(t, p.text(), "wanted pending")
		require.Contains(t, p.text(), `"EUR"`)
	}
}

func TestE13_OneEnterFindsAnOrder(t *testing.T) {
	s := newSite(t)
	require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), inbox.Dead{
		Consumer: "billing", Topic: "orders", MessageID: "wanted", Error: "unknown currency",
		Payload: []byte(`{"order":526,"email":"Buyer526@Example.com"}`), Metadata: map[string]string{"correlation_id": "order-526"},
	}))
	p := start(t, s.url)

	for _, typed := range []string{"<Buyer526@example.com>,", "Ann <buyer526@example.com>", "#526", "order-526"} {
		p.open("failures")
		p.leave(chromedp.SendKeys(chromedp.CSS("header input"), typed+kb.Enter))

		require.Contains(t, p.text(), "1 message matches", typed)
		require.Contains(t, see(p, chromedp.Text(chromedp.CSS("[data-row]"))), "wanted", typed)
	}
}

// A reload that repeated "Retry now" would use up the message's attempts.
func TestE2_ReloadDoesNotRepeatAnAction(t *testing.T) {
	s := newSite(t)
	for _, id := range []string{"replayed", "discarded"} {
		require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), inbox.Dead{Consumer: "reloading", Topic: "orders", MessageID: id, Error: "no rate"}))
	}

	p := start(t, s.url)
	p.open("find?id=replayed")
	p.click("Details")
	p.click("Replay")
	require.Contains(t, p.text(), "1 of 1 message replayed.")

	p.leave(chromedp.Reload())
	require.Contains(t, p.text(), "pending for consumer reloading")

	p.open("confirm?box=inbox&action=discard&all=1&consumer=reloading")
	p.answer()
	require.Contains(t, p.text(), "1 of 1 message discarded.")

	p.leave(chromedp.Reload())
	require.Contains(t, p.text(), "No message matches.")
}
