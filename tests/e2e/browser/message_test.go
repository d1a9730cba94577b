//go:build release

package browser

import (
	"encoding/json"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

const nestedOrder = `{
  "order": 12345678901234567890,
  "customer": {
    "name": "</summary><b>Zoë</b>",
    "address": {
      "street": "A street whose name is too long for one line of a phone's screen"
    }
  },
  "items": [
    {
      "price": 1.10
    }
  ]
}`

// copied clicks the copy button that has this label, and returns its feedback.
func (p *person) copied(label string) string {
	p.t.Helper()
	p.do(chromedp.Click(`//button[.="`+label+`"]`), ready(".copy .note:not(:empty)"))
	return see(p, chromedp.Text(chromedp.CSS(".copy .note:not(:empty)")))
}

// pasted returns the text in the clipboard.
func (p *person) pasted() string {
	p.t.Helper()
	ask[bool](p, `document.body.appendChild(Object.assign(document.createElement("textarea"), { id: "pasted" })).focus(), true`)
	_, err := chromedp.Call(p.ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Commands: []string{"paste"}})
	require.NoError(p.t, err)
	return ask[string](p, `{ const field = document.getElementById("pasted"); field.remove(); field.value }`)
}

// E8: an operator folds and copies a payload, edits it, and reloads the result.
func TestE8_FoldCopyEditAndReload(t *testing.T) {
	s := newSite(t)
	for _, id := range []string{"scripted", "plain"} {
		require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", Topic: "orders", MessageID: id, Error: "no rate", Payload: []byte(nestedOrder)}))
	}

	p := start(t, s.url)
	p.open("find?id=scripted")
	p.click("Details")
	selected := func() string {
		return ask[string](p, `getSelection().selectAllChildren(document.querySelector(".payload")); getSelection().toString()`)
	}
	require.Equal(t, nestedOrder, selected()) //nolint:testifylint // JSONEq ignores key order and rounds large numbers

	p.do(chromedp.Click(`//summary[contains(., "items")]`), ready(".payload details:not([open])"))
	require.NotContains(t, see(p, chromedp.Text(chromedp.CSS(".payload"))), "price")
	require.True(t, json.Valid([]byte(selected())))

	// The second path is that of a console on plain HTTP.
	for _, setup := range []string{`document.execCommand = () => false`, `delete document.execCommand; delete Navigator.prototype.clipboard`} {
		ask[bool](p, setup+"; true")
		require.Equal(t, "Copied.", p.copied("Copy ID"), setup)
		require.Equal(t, "scripted", p.pasted(), setup)
		require.Equal(t, "Copied.", p.copied("Copy payload"), setup)
		require.Equal(t, "Copy payload", ask[string](p, `document.activeElement.textContent`))
		require.Equal(t, nestedOrder, p.pasted(), setup) //nolint:testifylint // JSONEq ignores key order and rounds large numbers
	}

	ask[bool](p, `document.execCommand = () => false; true`)
	require.Contains(t, p.copied("Copy payload"), "Copying failed.")

	p.fits("folded")

	p.click("Edit …")
	p.fits("editing")
	ask[string](p, `document.querySelector("textarea[name=payload]").value = "[526]"`)
	p.click("Save and replay")
	require.Contains(t, p.text(), "Message scripted was edited and replayed.")

	p.leave(chromedp.Reload())
	require.Contains(t, p.text(), "scripted pending")
	require.Contains(t, p.text(), "[\n  526\n]")

	// Without JavaScript, a reload submits the form again.
	p.open("find?id=plain")
	page := ask[string](p, `document.querySelector(".findings a").href`)
	_, err := chromedp.Call(p.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	require.NoError(t, err)

	p.do(chromedp.Navigate(page), chromedp.Click(`//summary[contains(., "items")]`), ready(".payload details:not([open])"))
	require.NotContains(t, p.text(), "Copy")

	p.do(chromedp.Click(chromedp.CSS("#edit summary")), chromedp.WaitVisible(chromedp.CSS("#edit textarea")))
	p.do(chromedp.SendKeys(chromedp.CSS("textarea[name=payload]"), kb.Enter), chromedp.Click(chromedp.CSS(".edit button")), ready("[role=status]"))
	require.Contains(t, p.text(), "Message plain was edited and replayed.")

	p.do(chromedp.Reload(), chromedp.WaitReady(`//h1[.="Nothing was changed."]`))
	require.Contains(t, p.text(), "This request changed nothing.")

	p.fits("edit-reloaded")
}

func TestE8_MessagePageShowsDetailsOnRequest(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	isVisible := func(selector string) bool {
		return ask[bool](p, `document.querySelector("`+selector+`").checkVisibility()`)
	}

	p.open("inbox/17")
	require.False(t, isVisible(".status .exact"))
	require.False(t, isVisible("#edit textarea"))

	p.do(chromedp.Click(chromedp.CSS(".status time")))
	require.True(t, isVisible(".status .exact"))
	p.fits("exact-time")

	p.click("Edit …")
	require.True(t, isVisible("#edit textarea"))
}

// A browser changes the line endings of a text area, and drops its leading newline.
func TestE8_UnchangedPayloadIsSavedByteForByte(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)

	for id, payload := range map[string]string{"lf": "\n{ \"total\":\t1.10 }\n", "crlf": "\r\n{\r\n\"name\": \"Zo\\u00eb\"}\r\n"} {
		require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", Topic: "orders", MessageID: id, Error: "no rate", Payload: []byte(payload)}))

		p.open("find?id=" + id)
		p.click("Details")
		p.click("Edit …")
		ask[string](p, `document.querySelector("textarea[name=metadata]").value = '{"checked": "yes"}'`)
		p.click("Save and replay")

		var saved string
		require.NoError(t, s.db.QueryRow("SELECT payload FROM inbox_stored WHERE message_id = ? AND state = 'accepted'", id).Scan(&saved))
		require.Equal(t, payload, saved)
	}
}
