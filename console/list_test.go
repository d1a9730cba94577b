package console_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// tabs returns the labels of a list's tabs, with their counts.
func (b *bench) tabs(t *testing.T, path string) string {
	t.Helper()
	page := strings.NewReplacer(`<span class="count">`, "", "</span>", "").Replace(b.get(t, path, http.StatusOK))
	return strings.Join(matches(`>([^<]+)</a>`, matches(`<nav class="tabs"(.*)`, page)[0]), ", ")
}

func TestE1_TabCounts(t *testing.T) {
	b := onSQLite(t)
	b.unfinished(t)
	b.die(t, "mailing", "dead", "no rate")
	b.get(t, "", http.StatusOK) // fills the cache, for which a list waits only briefly

	for path, want := range map[string]string{
		"inbox":                  "Dead 1, Retrying 3, Pending 1, Scheduled 1, Running 0, Processed (24 h)",
		"inbox?consumer=billing": "Dead 0, Retrying 1, Pending 1, Scheduled 1, Running 0, Processed (24 h)",
		"inbox?consumer=unknown": "Dead 0, Retrying 0, Pending 0, Scheduled 0, Running 0, Processed (24 h)",
		"outbox":                 "Dead 0, Retrying 2, Pending 2, Scheduled 1, Running 0, Published",
		"outbox?topic=other":     "Dead, Retrying, Pending, Scheduled, Running, Published",
		"inbox?from=1h":          "Dead, Retrying, Pending, Scheduled, Running, Processed (24 h)",
	} {
		require.Equal(t, want, b.tabs(t, path), path)
	}

	b.die(t, "mailing", "another", "no rate")
	require.Contains(t, b.tabs(t, "inbox"), "Dead 2,", "a cached count must not contradict the list")

	b.many(t, 60)
	require.Regexp(t, `Dead (50\+|62),`, b.tabs(t, "inbox"))
}

func TestE9_SlowCountsDoNotDelayAList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := slowly(t, func(query string) time.Duration {
			if strings.Contains(query, "count(*)") {
				return 200 * time.Millisecond
			}
			return 0
		})

		b.die(t, "billing", "m", "no rate")
		began := time.Now()
		require.Equal(t, "Dead, Retrying, Pending, Scheduled, Running, Processed (24 h)", b.tabs(t, "inbox"))
		require.LessOrEqual(t, time.Since(began), 100*time.Millisecond)

		time.Sleep(3 * time.Second)
		require.Contains(t, b.tabs(t, "inbox?state=processed"), "Dead 1, Retrying 0")
	})
}

func TestE3_PreviewsNeedThePayloadsPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int32
		b := slowly(t, func(query string) time.Duration {
			if strings.Contains(query, "o.payload") {
				reads.Add(1)
			}
			return 0
		})

		b.die(t, "billing", "m", "no rate")
		reads.Store(0)
		b.access = console.Access{See: true, Replay: true, Discard: true}
		require.NotContains(t, b.get(t, "inbox", http.StatusOK), "preview")
		require.Zero(t, reads.Load())

		b.access.Payloads = true
		require.Equal(t, []string{`{"order":"m"}`}, matches(`class="preview"[^>]*>([^<]*)`, b.get(t, "inbox", http.StatusOK)))
		require.Positive(t, reads.Load())
	})
}

func TestE4_ListSurvivesAPanicInPayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
		b.cfg.Payload = func(_ string, msg *message.Message) string {
			if msg.UUID == "bad" {
				panic("secret")
			}
			return "redacted"
		}

		b.mount(t)
		b.die(t, "billing", "bad", "no rate")
		b.die(t, "billing", "good", "no rate")
		require.ElementsMatch(t, []string{"redacted", "No preview; see the log"}, matches(`class="preview"[^>]*>([^<]*)`, b.get(t, "inbox", http.StatusOK)))
		require.Contains(t, b.log.String(), "message 1 caused a panic in Config.Payload")
		require.NotContains(t, b.log.String(), "secret")
	})
}
