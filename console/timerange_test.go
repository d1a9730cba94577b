package console_test

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestE1_TimeRangeFormats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the time is 2000-01-01 00:00 UTC
		b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
		for want, inputs := range map[string][]string{
			"2026-01-31 14:30:00.000": {
				"2026-01-31T14:30", " 2026-01-31  14:30 ", "2026-01-31t14:30:00z", "2026-01-31 14:30:00.000 UTC", "2026-01-31T16:30:00+02:00",
				"2026-01-31T16:30:00 02:00", "2026-01-31 9:00 -0530", "2026-01-31 14:30:00+00", "2026-01-31 14:30:00 +0000 UTC",
			},
			"2026-01-31 23:59:59.999": {"2026-01-31"},
			"1999-12-31 22:30:00.000": {"90m", "1h30m", "1.5H", "90 min ago", "90 minutes", "-90m", "now-90m"},
			"1999-12-25 00:00:00.000": {"7d", "7 days ago"},
			"2000-01-01 00:00:00.000": {"now"},
			"2000-01-01 02:00:00.000": {"in 2 h", "+2h", "now+2h"},
		} {
			for _, input := range inputs {
				require.Contains(t, b.get(t, "inbox?to="+url.QueryEscape(input), http.StatusOK), "up to "+want+" UTC", input)
			}
		}

		require.Contains(t, b.get(t, "failures?from=2026-01-31&to=2026-01-31", http.StatusOK), "from 2026-01-31 00:00:00.000 UTC to 2026-01-31 23:59:59.999 UTC")

		for query, want := range map[string]string{
			"from=01/02/2026":          `invalid "From" value "01/02/2026": use a date such as`,
			"to=14:30":                 `invalid "To" value "14:30": use a date such as`,
			"to=90":                    `invalid "To" value "90"`,
			"to=2026-01-31+2:30+PM":    `invalid "To" value`,
			"to=2026-01-31+14:30+CET":  `invalid "To" value`,
			"to=2026-01-31+14:30+05":   `invalid "To" value`,
			"to=0001-01-01":            `invalid "To" value`,
			"from=2026-02-30":          "there is no such date",
			"from=1M":                  "could mean minutes or months",
			"from=1h&to=2h":            "swap the values",
			"from=1h&older=2h":         "clear one of them",
			"from=99999999999999999ms": `invalid "From" value`,
		} {
			for _, page := range []string{"inbox?", "failures?", "confirm?box=inbox&action=discard&all=1&"} {
				require.Contains(t, html.UnescapeString(b.get(t, page+query, http.StatusBadRequest)), want, page+query)
			}
		}
	})
}

func TestE1_TimeRangeSpansPages(t *testing.T) {
	b := onSQLite(t)
	b.many(t, 300)
	_, err := b.db.Exec(`UPDATE inbox_stored SET finished_at = (unixepoch('2020-01-01') + seq * 60) * 1000000`)
	require.NoError(t, err)

	var want []string
	for i := 180; i >= 60; i-- {
		want = append(want, fmt.Sprint("m-", i))
	}

	require.Equal(t, want, b.listed(t, "inbox?from=2020-01-01T01:00&to=2020-01-01T03:00"))
}

func TestE2_TimeRangeIsFrozenAtConfirmation(t *testing.T) {
	for _, list := range []string{"inbox", "failures"} {
		synctest.Test(t, func(t *testing.T) {
			b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
			for id, age := range map[string]time.Duration{"old": 3 * time.Hour, "inside": 90 * time.Minute, "recent": 50 * time.Minute} {
				b.die(t, "billing", id, "no rate")
				_, err := b.db.Exec(`UPDATE inbox_stored SET finished_at = ? WHERE message_id = ?`, time.Now().Add(-age).UnixMicro(), id)
				require.NoError(t, err)
			}

			link := matches(`href="\./(confirm[^"]+)">Discard`, b.get(t, list+"?from=2h&to=1h", http.StatusOK))
			require.Len(t, link, 1)

			question := b.get(t, link[0], http.StatusOK)
			require.Contains(t, question, "<strong>1</strong> message in the inbox")
			require.Contains(t, question, "that became dead from 1999-12-31 22:00:00.000 UTC to 1999-12-31 23:00:00.000 UTC?")

			time.Sleep(time.Hour) // the same ages would now select "recent" instead of "inside"
			b.post(t, "change", http.StatusOK, fields(question)...)
			require.ElementsMatch(t, []string{"old", "recent"}, b.dead(t))
			require.Contains(t, b.log.String(), url.QueryEscape("1999-12-31T22:00:00Z"))
		})
	}
}

func TestE2_LaterFailureDoesNotEnterAConfirmedRange(t *testing.T) {
	b := onSQLite(t)
	failAt := func(id string, at time.Time) {
		_, err := b.db.Exec(`UPDATE inbox_failures SET last_failed_at = ? WHERE message_id = ?`, at.UnixMicro(), id)
		require.NoError(t, err)
	}

	for id, age := range map[string]time.Duration{"inside": time.Minute, "outside": 2 * time.Hour} {
		b.postpone(t, id, time.Hour)
		failAt(id, time.Now().Add(-age))
	}

	question := b.get(t, "confirm?box=inbox&action=give-up&state=retrying&all=1&from=1h", http.StatusOK)
	failAt("outside", time.Now())
	b.post(t, "change", http.StatusOK, fields(question)...)
	require.Equal(t, []string{"inside"}, b.dead(t))
}
