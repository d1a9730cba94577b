package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
)

func manyConsumers() (names []string) {
	for i := range 27 {
		names = append(names, fmt.Sprintf("OnTicketBookingConfirmed%02d", i))
	}
	return names
}

// firstScreenShows checks that the summary or the failure groups show each text without scrolling.
func (p *person) firstScreenShows(name string, texts ...string) {
	p.t.Helper()
	for width, height := range map[int64]int64{360: 640, 1280: 720} {
		p.do(chromedp.EmulateViewport(width, height))
		if directory := os.Getenv("WATERMILL_INBOX_SCREENSHOTS"); directory != "" {
			file := filepath.Join(directory, fmt.Sprintf("%s-%d-first.png", name, width))
			require.NoError(p.t, os.WriteFile(file, see(p, chromedp.CaptureScreenshot()), 0o600))
		}
		visible := ask[string](p, `[...document.querySelectorAll(".summary li, .wide")]
			.filter(e => e.getBoundingClientRect().bottom <= innerHeight).map(e => e.innerText).join()`)
		for _, text := range texts {
			require.Contains(p.t, visible, text, "at %d px", width)
		}
	}
	p.fits(name)
}

// The summary is long, and the new failure group competes with larger, older ones.
func TestE11_FirstScreenShowsTheIncident(t *testing.T) {
	s := newSite(t)
	s.addWaiting(t)
	routers, consumers := activity.NewRouters(s.inbox.UnitOfWork()), manyConsumers()
	require.NoError(t, routers.Write(t.Context(), activity.Heartbeat{ID: "a", Name: script, Host: script, Consumers: consumers}, false))
	_, err := s.db.Exec(`UPDATE inbox_schema_routers SET seen_at = seen_at - 31000000; UPDATE outbox_messages SET due_at = (unixepoch() - 600) * 1000000;
		UPDATE inbox_stored SET finished_at = finished_at - 1000000 WHERE state = 'dead'`)
	require.NoError(t, err)
	require.NoError(t, routers.Write(t.Context(), activity.Heartbeat{ID: "b", Host: "web-1", Consumers: []string{"billing"}, PurgeLag: 2 * time.Hour}, false))
	_, err = s.inbox.Pause(t.Context(), inbox.Pause{Name: consumers[3]})
	require.NoError(t, err)
	_, err = s.inbox.Fail(t.Context(), inbox.Failure{Consumer: consumers[26], MessageID: "m", Topic: "tickets", Error: "printer is offline"})
	require.NoError(t, err)

	p := start(t, s.url)
	p.open("")
	p.firstScreenShows("incident", "No live process seen for 27 consumers", "printer is offline")
}
