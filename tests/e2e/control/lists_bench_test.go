package control_test

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
)

// BenchmarkPages measures the console's pages with WATERMILL_INBOX_ROWS rows of each kind, 10,000
// by default. The console's cache is cleared before each request. The metric late/op is the share
// of pages that failed or were incomplete because of a timeout.
func BenchmarkPages(b *testing.B) {
	rows := 10_000
	if text := os.Getenv("WATERMILL_INBOX_ROWS"); text != "" {
		var err error
		rows, err = strconv.Atoi(text)
		require.NoError(b, err)
	}
	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		b.Run(engine, func(b *testing.B) {
			d := migrated(b, engine)
			listsFill(b, d, rows)
			listsMeasure(b, d)
		})
	}
}

// listsFill writes the given number of rows for each state of each table, one per millisecond, and
// spreads them over ten consumers. Every tenth finished message is marked as canceled.
func listsFill(b *testing.B, d *database, rows int) {
	now := strconv.FormatInt(time.Now().UnixMicro(), 10)
	at, later, analyze := now+" - i * 1000", now+" + 86400000000 - i * 1000", "ANALYZE"
	payload := `concat('{"order":', i, ',"text":"` + strings.Repeat("0", 200) + `"}')`
	var numbers string
	switch d.engine {
	case "sqlite":
		numbers = fmt.Sprintf("(WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) SELECT i FROM n) AS n", rows)
		payload = "CAST(" + payload + " AS BLOB)"
	case "postgres":
		numbers = fmt.Sprintf("generate_series(1, %d) AS n(i)", rows)
		at, later = "now() - i * interval '1 millisecond'", "now() + interval '1 day' - i * interval '1 millisecond'"
		payload = "convert_to(" + payload + ", 'UTF8')"
	case "mariadb":
		numbers = fmt.Sprintf("(SELECT CAST(seq AS SIGNED) AS i FROM seq_1_to_%d) AS n", rows)
		analyze = "ANALYZE TABLE " + strings.Join(tables, ", ") + ", outbox_messages_ids"
	}
	const consumer = "concat('consumer-', i % 10)"
	statements := []string{
		`INSERT INTO inbox_messages (consumer, message_id, recorded_at) SELECT ` + consumer + `, concat('processed-', i), ` + at + ` FROM ` + numbers,
		`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at)
		 SELECT ` + consumer + `, concat('failing-', i), 'orders', 2, concat('service ', i, ' is unavailable'), ` + at + `, ` + at + ` FROM ` + numbers,
	}
	const rate, exchange = "concat('order ', i, ': rate is missing')", "concat('no exchange ', i)"
	for k, kind := range []struct {
		queue, id, state, due, finished, failure string
		rejections                               int
	}{
		{consumer, "accepted", "accepted", at, "NULL", "NULL", 0},
		{consumer, "dead", "dead", at, at, rate, 3},
		{consumer, "processed", "processed", at, at, "NULL", 0},
		{consumer, "scheduled", "accepted", later, "NULL", "NULL", 0},
		{"concat(" + consumer + ", ' (waits for its next try)')", "failing", "accepted", later, "NULL", "'no server'", 2},
		{"", "scheduled", "pending", later, "NULL", "NULL", 0},
		{"", "pending", "pending", at, "NULL", "NULL", 0},
		{"", "forwarded", "forwarded", at, at, "NULL", 0},
		{"", "refused", "dead", at, at, exchange, 5},
	} {
		table, column, value := "outbox_messages", "", ""
		if kind.queue != "" {
			table, column, value = "inbox_stored", ", consumer", ", "+kind.queue
		}
		statements = append(statements, fmt.Sprintf(`INSERT INTO %s (seq, topic, message_id, payload, metadata, state, due_at, finished_at, last_error, rejections%s)
			SELECT %d + i, 'orders', concat('%s-', i), %s, '{}', '%s', %s, %s, %s, %d%s FROM %s`,
			table, column, k*rows, kind.id, payload, kind.state, kind.due, kind.finished, kind.failure, kind.rejections, value, numbers))
		if kind.state == "processed" || kind.state == "forwarded" {
			statements = append(statements, fmt.Sprintf(`INSERT INTO %s_marks (seq, canceled_at) SELECT %d + i, %s FROM %s WHERE i %% 10 = 0`, table, k*rows, at, numbers))
		}
	}
	if d.engine == "mariadb" {
		statements = append(statements, `INSERT INTO outbox_messages_ids SELECT CONCAT('i', topic, 0x00, message_id), seq FROM outbox_messages`)
	}
	for _, statement := range append(statements, analyze) {
		_, err := d.db.ExecContext(b.Context(), statement)
		require.NoError(b, err, statement)
	}
}

func listsMeasure(b *testing.B, d *database) {
	d.db.SetMaxOpenConns(8) // SQLite can read concurrently
	d.db.SetMaxIdleConns(8)
	plain := newListsSite(b, d.stores(), nil)
	redacting := newListsSite(b, d.stores(), func(cfg *console.Config) {
		cfg.Payload = func(_ string, msg *message.Message) string { return strings.ReplaceAll(string(msg.Payload), "0", "*") }
	})
	// The range lies in the middle of a million rows, so reaching it requires a seek.
	var first listsTime
	require.NoError(b, d.db.QueryRowContext(b.Context(), `SELECT max(last_failed_at) FROM inbox_failures`).Scan(&first))
	middle := url.Values{"from": {first.Add(-10 * time.Minute).Format(time.RFC3339)}, "to": {first.Add(-5 * time.Minute).Format(time.RFC3339)}}.Encode()
	for _, page := range [][2]string{
		{"overview", ""},
		{"failures", "failures"},
		{"failures of one", "failures?consumer=consumer-3"},
		{"failures in range", "failures?" + middle},
		{"failures of one in range", "failures?consumer=consumer-3&" + middle},
		{"dead", "inbox"},
		{"dead redacted", "inbox"},
		{"dead of one", "inbox?consumer=consumer-3"},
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
		{"find", "find?id=dead-17"},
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

// listsTime scans a time column of any engine.
type listsTime struct{ time.Time }

func (t *listsTime) Scan(value any) error {
	switch v := value.(type) {
	case time.Time:
		t.Time = v
	case int64:
		t.Time = time.UnixMicro(v)
	default:
		return fmt.Errorf("unexpected time %T", value)
	}
	return nil
}
