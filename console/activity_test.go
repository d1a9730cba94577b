package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func init() { activity.StopTimeout = 20 * time.Second }

// consumersText returns the text of the overview's table of consumers.
func consumersText(page string) string {
	return textBetween(page, `<table class="cards standings">`, "</table>")
}

func TestE10_OverviewShowsActivity(t *testing.T) {
	b := onSQLite(t)
	work := b.inbox.UnitOfWork()
	count := func(name string, counts activity.Counts) {
		defer activity.StartRecording(work, nil)()
		for kind, n := range counts {
			activity.Count(work, name, activity.Kind(kind), n)
		}
	}

	count("<old>", activity.Counts{7, 0, 0})
	_, err := b.db.Exec(`UPDATE inbox_schema_activity SET minute_at = minute_at - 3 * 3600000000, active_at = active_at - 3 * 3600000000`)
	require.NoError(t, err)
	count("billing", activity.Counts{1300, 73, 5})
	count("", activity.Counts{40, 2, 1})

	page := b.get(t, "", http.StatusOK)
	require.Regexp(t, `&lt;old&gt; .* 3 h ago Pause … billing .* (now|\d+ s ago) 1,300 processed, 73 failed, 5 dead max 1,300 per minute .* Outbox .* 40 published, 2 rejected, 1 dead`, consumersText(page))
	require.Contains(t, page, `aria-label="Last hour: 1300 processed, 73 failed, 5 dead"`)
	require.Equal(t, 2, strings.Count(page, `<svg class="bars"`), "an idle consumer has no chart")
	require.Regexp(t, `&lt;old&gt; .* 3 h ago 7 processed max 7 per hour .* billing .* 1,300 processed`, consumersText(b.get(t, "?range=24h", http.StatusOK)))
	require.Contains(t, b.get(t, "?range=7d", http.StatusBadRequest), "1h or 24h")
}

func TestE10_FlatBacklogHasNoChart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
		b.get(t, "", http.StatusOK)
		time.Sleep(25 * time.Second)
		require.NotContains(t, b.get(t, "", http.StatusOK), "<polyline")
		b.stage(t, "orders", "m")
		time.Sleep(25 * time.Second)
		require.Contains(t, b.get(t, "", http.StatusOK), `aria-label="pending and running messages"`)
	})
}

func TestE10_MessagePageShowsAttempts(t *testing.T) {
	b := onSQLite(t)
	_, err := inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "m", Error: "<b>timeout"})
	require.NoError(t, err)
	require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "m", Topic: "orders", Error: "no rate", Attempts: 2}))
	require.Regexp(t, `Attempt 2, .*same error as at the top.*Attempt 1, .*&lt;b&gt;timeout`, b.get(t, "inbox/1", http.StatusOK))

	b.stage(t, "orders", "m")
	require.NotContains(t, b.get(t, "outbox/1", http.StatusOK), "Last attempts")
	claimed, err := b.outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Hour})
	require.NoError(t, err)
	_, err = queuetest.Of(b.outbox).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no exchange"}})
	require.NoError(t, err)
	require.Regexp(t, `(?s)no exchange.*Attempt 1, .*same error as at the top`, b.get(t, "outbox/1", http.StatusOK))

}

// BenchmarkActivity measures the uncached overview with 200 consumers that were active in every
// minute of the last day and in every hour of the last week.
func BenchmarkActivity(b *testing.B) {
	const fill = `INSERT INTO inbox_schema_activity (box, minutes, minute_at, name, processed, failed, dead, active_at)
		WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 199)
		SELECT 'inbox', %d, %s, %s, 1 + (t.i * 7 + c.i) %% 90, t.i %% 3, t.i %% 2, %[2]s
		FROM (SELECT x.i * 200 + y.i AS i FROM n AS x, n AS y WHERE x.i * 200 + y.i < %[4]d) AS t, n AS c ORDER BY t.i DESC`

	for _, db := range []struct {
		dialect      dialect.Dialect
		driver, time string
		dsn          func(testing.TB) string
	}{
		{dialect.SQLite, "sqlite", "(%d - t.i * %d) * 1000000", sqliteFile},
		{dialect.Postgres, "postgres", "to_timestamp(%d - t.i * %d)", func(t testing.TB) string { return premigrated.PostgresDSN(t) }},
	} {
		b.Run(db.driver, func(b *testing.B) {
			s := openBench(b, db.dialect, db.driver, db.dsn(b))
			for minutes, periods := range map[int]int{1: 24 * 60, 60: 7 * 24} {
				start := fmt.Sprintf(db.time, time.Now().Truncate(time.Duration(minutes)*time.Minute).Unix(), 60*minutes)
				_, err := s.db.Exec(fmt.Sprintf(fill, minutes, start, "concat('consumer-', c.i)", periods))
				require.NoError(b, err)
			}

			for _, span := range []string{"1h", "24h"} {
				b.Run(span, func(b *testing.B) {
					for b.Loop() {
						s.mount(b) // a new console has empty caches
						require.Contains(b, s.get(b, "?range="+span, http.StatusOK), "consumer-199")
					}
				})
			}
		})
	}
}
