package console_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// textBetween returns the text of page between two tags.
func textBetween(page, from, to string) string {
	_, part, _ := strings.Cut(page, from)
	part, _, _ = strings.Cut(part, to)
	return strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(part, " ")), " ")
}

func summaryText(page string) string { return textBetween(page, `aria-label="Summary">`, "</ul>") }

func TestE11_OverviewSummary(t *testing.T) {
	b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
	work := b.inbox.UnitOfWork()
	beat := func(lag time.Duration, consumers ...string) {
		require.NoError(t, activity.NewHeartbeatTable(work).Write(t.Context(), activity.Heartbeat{ID: consumers[0], Consumers: consumers, PurgeLag: lag}, false))
	}
	uncached := func() string { b.mount(t); return b.get(t, "", http.StatusOK) }
	beat(time.Minute, "killed", "rolled-back", "idle")
	require.Equal(t, "Nothing needs attention", summaryText(uncached()))

	b.stage(t, "orders", "late")
	_, err := b.db.Exec(`UPDATE inbox_schema_routers SET seen_at = seen_at - 5400000000; UPDATE outbox_messages SET due_at = due_at - 9000000000`)
	require.NoError(t, err)
	beat(3*time.Hour, "idle", "paused", "billing")
	stop := activity.StartRecording(work, nil)
	activity.Count(work, "rolled-back", activity.Processed, 1)
	stop()
	b.die(t, "previous-release", "m", "no rate")
	b.postpone(t, "m", time.Hour)
	_, err = b.inbox.Pause(t.Context(), inbox.Pause{Name: "paused"})
	require.NoError(t, err)

	page := uncached()
	require.Equal(t, "No live process seen for 1 consumer; last heartbeat 1 h ago killed 1 dead message previous-release Backlog up to 2 h old outbox "+
		"1 retrying message billing 1 pause paused The purge is 3 h behind Process unknown for 2 consumers previous-release, rolled-back", summaryText(page))
	require.Regexp(t, `killed not seen .* previous-release unknown .* Outbox .* billing 1 live .* paused .* idle 1 live .* rolled-back unknown`, consumersText(page))
}

func TestE11_TimeoutDoesNotLookHealthy(t *testing.T) {
	for _, slow := range []string{"last_error", "inbox_schema_routers", "inbox_schema_pauses"} {
		synctest.Test(t, func(t *testing.T) {
			b := slowly(t, func(query string) time.Duration {
				if strings.Contains(query, slow) {
					return 5 * time.Second
				}
				return 0
			})
			require.Contains(t, summaryText(b.get(t, "", http.StatusOK)), "incomplete", slow)
		})
	}
}

func TestE11_RouterWithoutConsumersIsReported(t *testing.T) {
	b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
	beat := func(id, name string) {
		require.NoError(t, activity.NewHeartbeatTable(b.inbox.UnitOfWork()).Write(t.Context(), activity.Heartbeat{ID: id, Name: name}, false))
	}
	uncached := func() string { b.mount(t); return summaryText(b.get(t, "", http.StatusOK)) }
	beat("killed", "checkout")
	_, err := b.db.Exec(`UPDATE inbox_schema_routers SET seen_at = seen_at - 26000000`)
	require.NoError(t, err)

	beat("other", "shipping")
	require.Equal(t, "No live process seen for 1 router checkout", uncached())

	beat("restarted", "checkout")
	require.Equal(t, "Nothing needs attention", uncached())
}

func TestE11_CachedSummaryIsConsistentAndShowsItsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := slowly(t, func(string) time.Duration { return 0 })
		require.Contains(t, b.get(t, "", http.StatusOK), "No dead or retrying messages")
		b.stage(t, "orders", "m")
		_, err := b.db.Exec(`UPDATE outbox_messages SET attempt = 1, rejections = 1, last_error = 'no route', due_at = 4000000000000000`)
		require.NoError(t, err)

		time.Sleep(5 * time.Second) // the counts expire before the failure groups
		page := b.get(t, "", http.StatusOK)
		require.Contains(t, summaryText(page), "1 retrying message")
		require.NotContains(t, page, "No dead or retrying messages")
		require.Contains(t, page, "up to 5 s old")

		time.Sleep(15 * time.Second) // the pauses expire last
		page = b.get(t, "", http.StatusOK)
		require.Contains(t, page, "no route")
		require.Contains(t, page, "up to 20 s old")
	})
}
