//go:build extended

package control_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// BenchmarkPages measures the console's pages with WATERMILL_INBOX_ROWS rows, 10,000 by default, in
// each of inbox_stored and outbox_messages. The console's cache is empty for each request. The
// metric late/op is the share of pages that failed or were incomplete because of a timeout.
func BenchmarkPages(b *testing.B) {
	rows := 10_000
	if text := os.Getenv("WATERMILL_INBOX_ROWS"); text != "" {
		var err error
		rows, err = strconv.Atoi(text)
		require.NoError(b, err)
	}

	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		b.Run(engine, func(b *testing.B) {
			d := databases.Fresh(b, engine)
			now := time.Now()
			listsFill(b, d, rows, now)
			fmt.Printf("%s: loaded in %s\n", engine, time.Since(now).Round(time.Second))
			listsMeasure(b, d, now)
		})
	}
}

// listsLoader builds statements that insert one row for each number i of a series.
type listsLoader struct {
	engine    string
	now       time.Time
	consumers int
}

// series returns a table with the numbers i from 1 to n.
func (l listsLoader) series(n int) string {
	return fmt.Sprintf(map[string]string{
		"sqlite":   "(WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) SELECT i FROM n) AS n",
		"postgres": "generate_series(1, %d) AS n(i)",
		"mariadb":  "(SELECT seq AS i FROM seq_1_to_%d) AS n",
	}[l.engine], n)
}

// time returns an expression for the time that is i steps after start.
func (l listsLoader) time(start time.Time, step time.Duration) string {
	if l.engine == "postgres" {
		return fmt.Sprintf("timestamptz '%s' + i * %d::bigint * interval '1 microsecond'", start.Format(time.RFC3339Nano), step.Microseconds())
	}
	return fmt.Sprintf("%d + i * %d", start.UnixMicro(), step.Microseconds())
}

// listsKind describes the messages in one state. The fields queue and failure are SQL expressions.
type listsKind struct {
	id, queue, state, failure string
	rejections                int
	later                     bool
}

// messages returns the statements that divide rows among kinds. The times of each kind span an
// hour. IDs and times ascend, so that the inserts follow the order of every index. Every tenth
// processed or published message is marked as canceled.
func (l listsLoader) messages(table string, rows int, kinds ...listsKind) (statements []string) {
	add := func(format string, args ...any) { statements = append(statements, fmt.Sprintf(format, args...)) }
	n := rows / len(kinds)
	series := l.series(n)

	payload := `'{"text":"` + strings.Repeat("0", 200) + `"}'`
	if l.engine == "sqlite" {
		payload = "CAST(" + payload + " AS BLOB)"
	}

	past := l.time(l.now.Add(-time.Hour), time.Hour/time.Duration(n))
	future := l.time(l.now.Add(24*time.Hour), time.Hour/time.Duration(n))
	for k, kind := range kinds {
		id := fmt.Sprintf("concat('%s-', 100000000 + i)", kind.id)
		due := past
		finished := "NULL"
		column := ""
		queue := ""

		if kind.later {
			due = future
		}
		if kind.state != "accepted" && kind.state != "pending" {
			finished = past
		}

		if kind.queue != "" {
			column = ", consumer"
			queue = ", " + kind.queue
		}

		add(`INSERT INTO %s (seq, topic, message_id, payload, metadata, state, due_at, finished_at, last_error, rejections%s)
			SELECT %d + i, 'orders', %s, %s, '{}', '%s', %s, %s, %s, %d%s FROM %s`,
			table, column, k*n, id, payload, kind.state, due, finished, cmp.Or(kind.failure, "NULL"), kind.rejections, queue, series)

		if table == "outbox_messages" && l.engine == "mariadb" {
			add(`INSERT INTO outbox_messages_ids SELECT CONCAT('iorders', 0x00, %s), %d + i FROM %s`, id, k*n, series)
		}
		if kind.state == "processed" || kind.state == "forwarded" {
			add(`UPDATE %s SET state = 'canceled' WHERE seq > %d AND seq %% 10 = 0`, table, k*n)
		}

		switch kind.id {
		case "processed":
			add(`INSERT INTO inbox_messages (consumer, message_id, recorded_at) SELECT %s, %s, %s FROM %s`, l.consumer(), id, past, series)
		case "failing":
			add(`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at)
				SELECT %s, %s, 'orders', 2, concat('service ', i, ' is unavailable'), %[3]s, %[3]s FROM %s`, l.consumer(), id, past, series)
		}
	}

	return statements
}

func (l listsLoader) consumer() string {
	return fmt.Sprintf("concat('consumer-', i %% %d)", l.consumers)
}

// activity returns the statements that record a week of uninterrupted activity for each name.
func (l listsLoader) activity(box string, names ...string) (statements []string) {
	const week = 7 * 24 * time.Hour
	for _, period := range []time.Duration{time.Minute, time.Hour} {
		statements = append(statements, fmt.Sprintf(`INSERT INTO inbox_schema_activity (box, minutes, minute_at, name, processed, failed, dead, active_at)
			SELECT '%s', %d, %[3]s, k.name, 1 + i %% 90, i %% 3, i %% 2, %[3]s FROM %s CROSS JOIN (SELECT '%s' AS name) AS k ORDER BY i, k.name`,
			box, period/time.Minute, l.time(l.now.Truncate(period).Add(-week), period), l.series(int(week/period)), strings.Join(names, "' AS name UNION ALL SELECT '")))
	}
	return statements
}

// listsFill loads the inbox and the outbox concurrently. The inbox has ten consumers, or fewer if
// their backlogs would otherwise stay below the limit of the console's counts.
func listsFill(t testing.TB, d *harness.Database, rows int, now time.Time) {
	l := listsLoader{engine: d.Engine, now: now, consumers: min(max(rows/5/12_500, 1), 10)}
	var names []string
	for i := range l.consumers {
		names = append(names, fmt.Sprint("consumer-", i))
	}

	in := l.messages("inbox_stored", rows,
		listsKind{id: "accepted", queue: l.consumer(), state: "accepted"},
		listsKind{id: "dead", queue: l.consumer(), state: "dead", failure: "concat('order ', i, ': rate is missing')", rejections: 3},
		listsKind{id: "failing", queue: "concat(" + l.consumer() + ", ' (waits for its next try)')", state: "accepted", failure: "'no server'", rejections: 2, later: true},
		listsKind{id: "processed", queue: l.consumer(), state: "processed"},
		listsKind{id: "scheduled", queue: l.consumer(), state: "accepted", later: true})

	out := l.messages("outbox_messages", rows,
		listsKind{id: "forwarded", state: "forwarded"},
		listsKind{id: "pending", state: "pending"},
		listsKind{id: "refused", state: "dead", failure: "concat('no exchange ', i)", rejections: 5},
		listsKind{id: "scheduled", state: "pending", later: true})

	prefix := ""
	analyze := "ANALYZE"
	if d.Engine == "mariadb" {
		analyze = "ANALYZE TABLE outbox_messages_ids, " + strings.Join(tables, ", ")
		prefix = "SET STATEMENT check_constraint_checks = 0 FOR "
	}

	var loading sync.WaitGroup
	for _, statements := range [][]string{in, slices.Concat(out, l.activity("inbox", names...), l.activity("outbox", ""))} {
		loading.Go(func() {
			for _, statement := range statements {
				_, err := d.ExecContext(t.Context(), prefix+statement)
				assert.NoError(t, err, statement)
			}
		})
	}

	loading.Wait()
	_, err := d.ExecContext(t.Context(), analyze)
	require.NoError(t, err)
}

func listsMeasure(b *testing.B, d *harness.Database, now time.Time) {
	d.SetMaxOpenConns(8) // SQLite can read concurrently
	d.SetMaxIdleConns(8)
	s := storesOf(d)
	plain := newListsSite(b, s, nil)
	redacting := newListsSite(b, s, func(cfg *console.Config) {
		cfg.Payload = func(_ string, msg *message.Message) string { return strings.ReplaceAll(string(msg.Payload), "0", "*") }
	})

	// The range lies in the middle of each state's rows, so reaching it requires a seek.
	middle := url.Values{"from": {now.Add(-45 * time.Minute).Format(time.RFC3339)}, "to": {now.Add(-30 * time.Minute).Format(time.RFC3339)}}.Encode()
	for _, page := range [][2]string{
		{"failures", "failures"},
		{"failures of one", "failures?consumer=consumer-0"},
		{"failures in range", "failures?" + middle},
		{"failures of one in range", "failures?consumer=consumer-0&" + middle},
		{"dead", "inbox"},
		{"dead redacted", "inbox"},
		{"dead of one", "inbox?consumer=consumer-0"},
		{"dead by error", "inbox?error=order+17"},
		{"dead without match", "inbox?error=nothing"},
		{"dead in range", "inbox?" + middle},
		{"dead in empty range", "inbox?to=30d"},
		{"retrying", "inbox?state=retrying"},
		{"retrying in range", "inbox?state=retrying&" + middle},
		{"retrying in empty range", "inbox?state=retrying&to=30d"},
		{"pending", "inbox?state=pending"},
		{"pending in range", "inbox?state=pending&" + middle},
		{"scheduled", "inbox?state=scheduled"},
		{"scheduled next hour", "inbox?state=scheduled&to=in+1h"},
		{"running", "inbox?state=running"},
		{"processed", "inbox?state=processed"},
		{"processed in range", "inbox?state=processed&" + middle},
		{"message", "inbox/17"},
		{"find", "find?id=dead-100000017"},
		{"find unknown", "find?id=x"},
		{"find key", "find?key=x"},
		{"outbox dead", "outbox"},
		{"outbox pending", "outbox?state=pending"},
		{"outbox retrying", "outbox?state=retrying"},
		{"outbox retrying last day", "outbox?state=retrying&from=1d"},
		{"outbox published", "outbox?state=published"},
		{"outbox published in range", "outbox?state=published&" + middle},
		{"confirm group", "confirm?box=inbox&action=replay&all=1&group=order+%23%3A+rate+is+missing"},
		{"confirm range", "confirm?box=inbox&action=replay&all=1&" + middle},
		// These come last, because each leaves consoles that keep sampling in the background.
		{"overview", ""},
		{"overview of a day", "?range=24h"},
	} {
		site := plain
		if strings.HasSuffix(page[0], "redacted") {
			site = redacting
		}

		b.Run(page[0], func(b *testing.B) {
			late := 0
			for b.Loop() {
				b.StopTimer()

				// Any action clears the cache, even if its message does not exist.
				site.send(b, "change", url.Values{"box": {"inbox"}, "action": {"replay"}, "seq": {"999999999999"}})
				if strings.HasPrefix(page[0], "overview") { // actions do not clear the cached activity
					site = newListsSite(b, s, nil)
				}

				b.StartTimer()
				if status, text := site.send(b, page[1], nil); status != http.StatusOK || strings.Contains(text, "did not respond") {
					late++
				}

				b.StopTimer()
				site.send(b, "", nil) // waits for the counts that a list has left running
				b.StartTimer()
			}

			b.ReportMetric(float64(late)/float64(b.N), "late/op")
		})
	}
}
