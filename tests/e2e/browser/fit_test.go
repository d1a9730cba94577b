//go:build release

package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// fits checks that the current page needs no horizontal scrolling on a desktop or a phone. If
// WATERMILL_INBOX_SCREENSHOTS names a directory, it also saves screenshots in both color schemes.
func (p *person) fits(name string) {
	p.t.Helper()
	directory := os.Getenv("WATERMILL_INBOX_SCREENSHOTS")
	for _, width := range []int64{360, 1280} {
		p.do(chromedp.EmulateViewport(width, 800))
		require.LessOrEqual(p.t, ask[int64](p, `document.documentElement.scrollWidth`), width, "%s at %d", name, width)

		if directory == "" {
			continue // the color scheme does not affect the layout
		}

		for _, scheme := range []string{"light", "dark"} {
			_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
			})
			require.NoError(p.t, err)
			picture := see(p, chromedp.FullScreenshot(100))
			require.NoError(p.t, os.WriteFile(filepath.Join(directory, fmt.Sprintf("%s-%d-%s.png", name, width, scheme)), picture, 0o600))
		}
	}
}

// E8: no page is wider than its window. The tests of the controls check the pages that answer a POST.
func TestE8_EveryPageFits(t *testing.T) {
	s := newSite(t)
	s.addWaiting(t)
	long := strings.Repeat("x", 200)
	_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "billing", By: script, Reason: long})
	require.NoError(t, err)

	_, err = s.outbox.Pause(t.Context(), inbox.Pause{Name: long, By: "ann", Reason: script})
	require.NoError(t, err)

	p := start(t, s.url)
	for name, path := range map[string]string{
		"now": "", "failures": "failures", "inbox": "inbox", "message": "inbox/17", "script": "inbox/500", "outbox": "outbox?state=scheduled", "find": "find?id=handled",
		"confirm": "confirm?box=inbox&action=discard&all=1&consumer=billing", "refused": "nowhere",
		"range": "inbox?from=1h&to=5m", "failures-range": "failures?from=1h", "processed": "inbox?state=processed",
		"pause": "inbox/pause?name=" + long, "scheduled": "outbox/1", "erase": "erase", "erased": "inbox/9000",
		"any": "inbox?state=any", "no-match": "inbox?payload=" + long, "not-found": "find?id=" + long, "results": "find?id=%2317",
		"long-filter": "inbox?consumer=" + long, "invalid-filter": "inbox?consumer=billing&from=soon",
		"change-pause": "inbox/pause?name=billing", "change-topic-pause": "outbox/pause?name=" + long,
		"nothing-selected": "confirm?box=inbox&action=discard", "tenant": "outbox?state=scheduled&tenant=acme",
	} {
		p.open(path)
		p.fits(name)
	}
}

func TestE8_PhoneShowsATimedPauseAcrossItsCard(t *testing.T) {
	s := newSite(t)
	_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "billing", By: "ann", Reason: "outage", Until: time.Now().Add(time.Hour)})
	require.NoError(t, err)
	p := start(t, s.url)
	p.open("")
	p.fits("timed-pause")

	p.do(chromedp.EmulateViewport(360, 800))
	require.Greater(t, ask[int](p, `document.querySelector(".pause").offsetWidth`), 250)

	p.click("Change …")
	p.fits("change-timed-pause")
	p.submit("for", "soon")
	p.fits("rejected-pause")
}

func TestE8_PhoneCollapsesTheFiltersOfFailures(t *testing.T) {
	p := start(t, newSite(t).url)
	p.do(chromedp.EmulateViewport(360, 800))
	p.open("failures")
	const filtersAreVisible = `document.querySelector("main .filter").checkVisibility()`

	require.False(t, ask[bool](p, filtersAreVisible))

	p.do(chromedp.Click(chromedp.CSS(".toggle summary")))
	require.True(t, ask[bool](p, filtersAreVisible))
}

func TestE8_RefusalsFit(t *testing.T) {
	s := newSite(t)
	p := start(t, s.url)

	p.open("erase")
	p.submit("tenant", "Acme")
	require.Contains(t, p.text(), "Nothing matched")
	p.fits("erase-nothing")

	p.open("inbox/17")
	p.click("Edit …")
	p.click("Save and replay")
	require.Contains(t, p.text(), "the payload and the metadata are unchanged")
	p.fits("edit-unchanged")
}
