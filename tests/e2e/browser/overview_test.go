//go:build release

package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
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
	routers := activity.NewHeartbeatTable(s.inbox.UnitOfWork())
	consumers := manyConsumers()
	require.NoError(t, routers.Write(t.Context(), activity.Heartbeat{ID: "a", Name: script, Host: script, Consumers: consumers}, false))
	_, err := s.db.Exec(`UPDATE inbox_schema_routers SET seen_at = seen_at - 31000000; UPDATE outbox_messages SET due_at = (unixepoch() - 600) * 1000000;
		UPDATE inbox_stored SET finished_at = finished_at - 1000000 WHERE state = 'dead'`)
	require.NoError(t, err)
	require.NoError(t, routers.Write(t.Context(), activity.Heartbeat{ID: "b", Host: "web-1", Consumers: []string{"billing"}, PurgeLag: 2 * time.Hour}, false))
	_, err = s.inbox.Pause(t.Context(), inbox.Pause{Name: consumers[3]})
	require.NoError(t, err)

	_, err = inboxtest.Protocol(s.inbox).Fail(t.Context(), delivery.Failure{Consumer: consumers[26], MessageID: "m", Topic: "tickets", Error: "printer is offline"})
	require.NoError(t, err)

	p := start(t, s.url)
	p.open("")
	p.firstScreenShows("incident", "No live process seen for 27 consumers", "printer is offline")
}

type unreachable struct{ message.Publisher }

func (unreachable) Publish(string, ...*message.Message) error {
	return outboxstore.Unavailable(errors.New("connection refused"))
}

// One of 20 consumers has a large backlog and many dead messages, and the outbox cannot publish.
func TestE11_OverviewOfALargeIncident(t *testing.T) {
	s := newSite(t)
	work := s.inbox.UnitOfWork()
	consumers := append(manyConsumers()[:18], "billing", "mailing")

	_, err := s.db.Exec(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 24000)
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, rejections, last_error, due_at, finished_at)
		SELECT 'billing', 'orders', 'incident-' || i, x'', '{}', iif(i % 2, 'dead', 'accepted'), i % 2, iif(i % 2, 'payment service is unavailable', NULL),
		       (unixepoch() - 900) * 1000000, iif(i % 2, unixepoch() * 1000000, NULL) FROM n`)
	require.NoError(t, err)

	stop := activity.StartRecording(work, nil)
	for _, name := range consumers {
		activity.Count(work, name, activity.Processed, 41_000)
	}

	activity.Count(work, "billing", activity.Failed, 200_000)
	activity.Count(work, "billing", activity.Dead, 12_000)
	stop()
	report := activity.Report{Forwards: true, Timeouts: []string{"mailing"}}
	require.NoError(t, activity.NewHeartbeatTable(work).Write(t.Context(), activity.Heartbeat{ID: "a", Name: "shop", Host: "web-1", Consumers: consumers, Report: report}, false))
	_, err = s.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("m", nil)})
	require.NoError(t, err)

	f, err := outboxstore.NewForwarder(s.outbox, unreachable{}, outboxstore.ForwarderConfig{Logger: watermill.NopLogger{}})
	require.NoError(t, err)
	_, err = f.RunOnce(t.Context())
	require.Error(t, err)

	p := start(t, s.url)
	p.openUntil("", "Publishing is failing")
	p.firstScreenShows("large", "connection refused", "keep timing out", "dead messages", "Backlog")
	p.do(chromedp.EmulateViewport(360, 640))
	require.Less(t, ask[float64](p, `document.querySelector(".standings tbody tr").getBoundingClientRect().top`), 800.0, "the consumers start early")
	require.Less(t, ask[float64](p, `document.querySelector("header #refresh").getBoundingClientRect().bottom`), 100.0)
	require.NotContains(t, p.text(), "Bars above the line", "the legend is collapsed")
}

func TestE11_OverviewRefreshesUnlessInUse(t *testing.T) {
	p := start(t, newSite(t).url)
	interval := func() string { return ask[string](p, `document.getElementById("refresh").value`) }
	// skip advances the page's clock, so that the test need not wait for the interval.
	const skip = `{ const now = Date.now; Date.now = () => now() + 120000; } "skipped"`
	p.open("inbox")
	require.Equal(t, "0", interval())
	p.open("?range=24h")
	require.Equal(t, "10", interval())

	ask[string](p, `document.querySelector("input[name=reason]").value = "typed, and then left"`)
	ask[string](p, skip)
	testutil.Eventually(t, "the notice of the paused refresh", func() bool {
		return strings.Contains(p.text(), "up to 2 min old. Auto-refresh is paused")
	}, testutil.Within(patience), testutil.Every(100*time.Millisecond), testutil.Showing(p.text))
	require.Equal(t, "typed, and then left", ask[string](p, `document.querySelector("input[name=reason]").value`))

	p.leave(chromedp.Func(func(context.Context, *chromedp.Target) error {
		ask[string](p, `document.querySelector("input[name=reason]").value = ""; `+skip)
		return nil
	}))
	require.Equal(t, "?range=24h", ask[string](p, `location.search`))
}
