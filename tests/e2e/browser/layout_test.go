//go:build release

package browser

import (
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// lines returns the number of lines that text occupies in the first table cell that has it.
func (p *person) lines(text string) int {
	p.t.Helper()
	return ask[int](p, `{
		const range = new Range();
		range.selectNode(document.evaluate('//tbody//text()[. = "`+text+`"]', document).iterateNext());
		range.getClientRects().length
	}`)
}

func TestE8_OnlyLongNamesWrap(t *testing.T) {
	s := newSite(t)
	const consumer, topic = "send-confirmation", "orders_placed"

	ulid := watermill.NewULID()
	uuid := watermill.NewUUID()
	long := strings.Repeat("x", 200)
	for _, dead := range []inbox.Dead{
		{Consumer: consumer, Topic: topic, MessageID: ulid},
		{Consumer: consumer, Topic: topic, MessageID: uuid},
		{Consumer: long, Topic: long, MessageID: long},
	} {
		dead.Payload = []byte(long)
		dead.Error = strings.Repeat("the mail server is unavailable ", 6)
		require.NoError(t, inboxtest.Protocol(s.inbox).Bury(t.Context(), dead))
	}

	p := start(t, s.url)
	for name, page := range map[string]struct {
		path  string
		names []string
	}{
		"list":     {"inbox?consumer=", []string{consumer, topic, ulid, uuid}},
		"confirm":  {"confirm?box=inbox&action=replay&all=1&consumer=", []string{consumer, topic, ulid, uuid}},
		"failures": {"failures?consumer=", []string{consumer}},
	} {
		p.do(chromedp.EmulateViewport(1280, 800))
		p.openUntil(page.path+consumer, "mail server")

		for _, text := range page.names {
			assert.Equal(t, 1, p.lines(text), "%s: %s", name, text)
		}

		p.openUntil(page.path+long, "mail server")
		p.fits("long-" + name)
	}
}

func TestE8_ListIsCompactOnAPhone(t *testing.T) {
	s := newSite(t)
	_, err := s.db.Exec(`UPDATE inbox_stored SET topic = 'orders_placed', message_id = format('01KDWXYZ%018d', seq)`)
	require.NoError(t, err)
	p := start(t, s.url)
	p.do(chromedp.EmulateViewport(360, 800))

	p.open("inbox?consumer=billing")
	require.Equal(t, 50, ask[int](p, `document.querySelectorAll("[data-row]").length`))
	assert.Less(t, ask[int](p, `document.documentElement.scrollHeight`), 7000)
	assert.Less(t, ask[float64](p, `document.querySelectorAll("[data-row]")[2].getBoundingClientRect().bottom`), 800.0, "three messages need no scrolling")
}

func TestE8_FiltersAreCollapsedOnlyOnAPhone(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)
	showsFilters := func() bool { return ask[bool](p, `document.querySelector("input[name=topic]").checkVisibility()`) }

	p.do(chromedp.EmulateViewport(1280, 800))
	p.open("inbox?consumer=billing")
	require.True(t, showsFilters())

	p.do(chromedp.EmulateViewport(360, 800))
	require.False(t, showsFilters())
	require.Contains(t, p.text(), "Filters (consumer: billing)")

	p.do(chromedp.Click(chromedp.CSS(".toggle summary")))
	require.True(t, showsFilters())
	p.fits("filters-open")
}

// A click that misses its row must not land on Discard.
func TestE8_DiscardHasItsOwnColumn(t *testing.T) {
	s := newSite(t)

	// One group gains a third button, and a new group has only that button.
	for _, text := range []string{"order 1: rate is missing", "printer is offline"} {
		_, err := inboxtest.Protocol(s.inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: text, Topic: "orders", Error: text})
		require.NoError(t, err)
	}

	p := start(t, s.url)
	p.do(chromedp.EmulateViewport(1280, 800))

	for _, path := range []string{"", "failures"} {
		require.Contains(t, p.openUntil(path, "Retry now"), "Discard")
		assert.Empty(t, ask[[]string](p, `{
			const discards = [...document.querySelectorAll(".groups .danger")].map(b => b.getBoundingClientRect());
			const inColumn = box => discards.some(d => d.left < box.right && box.left < d.right);
			[...document.querySelectorAll(".groups .button:not(.danger)")].filter(b => inColumn(b.getBoundingClientRect())).map(b => b.innerText)
		}`), path)
	}
}
