package console_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

// BenchmarkPages measures each page over as many rows of each kind as WATERMILL_INBOX_ROWS says, 10,000 by default. A page that is not whole says so, and
// counts as such.
func BenchmarkPages(b *testing.B) {
	rows := 10_000
	if text := os.Getenv("WATERMILL_INBOX_ROWS"); text != "" {
		var err error
		rows, err = strconv.Atoi(text)
		require.NoError(b, err)
	}
	b.Run("sqlite", func(b *testing.B) {
		site := newBench(b, dialect.SQLite, "sqlite", "file:"+filepath.Join(b.TempDir(), "test.db")+"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
		site.fill(b, rows, "CAST(unixepoch('subsec') * 1000000 AS INTEGER)", " - i * 1000", "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)")
		site.measure(b)
	})
	b.Run("postgres", func(b *testing.B) {
		site := newBench(b, dialect.Postgres, "postgres", servicetest.PostgresDSN(b))
		site.fill(b, rows, "now()", " - i * interval '1 millisecond'", "WITH n(i) AS (SELECT generate_series(1, %d))")
		site.measure(b)
	})
}

// fill writes so many rows of each state of each table.
func (s *bench) fill(b *testing.B, rows int, now, earlier, numbers string) {
	numbers = fmt.Sprintf(numbers, rows)
	payload := "'{\"order\":' || i || ',\"text\":\"" + fmt.Sprintf("%0200d", 0) + "\"}'"
	later := now + " + 86400000000"
	if now == "now()" {
		later = now + " + interval '1 day'"
		payload = "convert_to(" + payload + ", 'UTF8')"
	} else {
		payload = "CAST(" + payload + " AS BLOB)"
	}
	consumer := "'consumer-' || (i % 10)"
	for _, statement := range []string{
		`INSERT INTO inbox_messages (consumer, message_id, recorded_at) NUMBERS SELECT ` + consumer + `, 'handled-' || i, NOW FROM n`,
		`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at) NUMBERS
		 SELECT ` + consumer + `, 'failing-' || i, 'orders', 2, 'service ' || i || ' is away', NOW, NOW FROM n`,
		`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at) NUMBERS SELECT ` + consumer + `, 'orders', 'accepted-' || i, PAYLOAD, '{}', NOW FROM n`,
		`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at, state, last_error, rejections, finished_at) NUMBERS
		 SELECT ` + consumer + `, 'orders', 'dead-' || i, PAYLOAD, '{}', NOW, 'dead', 'order ' || i || ': rate is missing', 3, NOW FROM n`,
		`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at, state, finished_at) NUMBERS
		 SELECT ` + consumer + `, 'orders', 'processed-' || i, PAYLOAD, '{}', NOW, 'processed', NOW FROM n`,
		`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at) NUMBERS SELECT ` + consumer + `, 'orders', 'scheduled-' || i, PAYLOAD, '{}', LATER FROM n`,
		`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at, last_error, rejections) NUMBERS
		 SELECT ` + consumer + ` || ' (waits for its next try)', 'orders', 'failing-' || i, PAYLOAD, '{}', LATER, 'no server', 2 FROM n`,
		`INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) NUMBERS SELECT 'orders', 'scheduled-' || i, PAYLOAD, '{}', LATER FROM n`,
		`INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) NUMBERS SELECT 'orders', 'pending-' || i, PAYLOAD, '{}', NOW FROM n`,
		`INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at, state, finished_at) NUMBERS SELECT 'orders', 'forwarded-' || i, PAYLOAD, '{}', NOW, 'forwarded', NOW FROM n`,
		`INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at, state, last_error, rejections, finished_at) NUMBERS
		 SELECT 'orders', 'refused-' || i, PAYLOAD, '{}', NOW, 'dead', 'no exchange ' || i, 5, NOW FROM n`,
	} {
		statement = strings.NewReplacer("NOW", now+earlier, "LATER", later+earlier, "PAYLOAD", payload, "NUMBERS", numbers).Replace(statement)
		_, err := s.db.Exec(statement)
		require.NoError(b, err, statement)
	}
	_, err := s.db.Exec("ANALYZE")
	require.NoError(b, err)
}

func (s *bench) measure(b *testing.B) {
	for name, path := range map[string]string{
		"now": "", "failures": "failures", "failures of one": "failures?consumer=consumer-3", "dead": "inbox", "dead of one": "inbox?consumer=consumer-3", "dead, part of the error": "inbox?error=order+17",
		"dead, none": "inbox?error=nothing", "retrying": "inbox?state=retrying", "pending": "inbox?state=pending", "scheduled": "inbox?state=scheduled", "running": "inbox?state=running",
		"processed": "inbox?state=processed", "message": "inbox/17", "find": "find?id=dead-17", "find unknown": "find?id=x", "find key": "find?key=x",
		"outbox dead": "outbox", "outbox pending": "outbox?state=pending", "outbox retrying": "outbox?state=retrying", "outbox published": "outbox?state=published",
		"replay a group": "confirm?box=inbox&action=replay&all=1&group=order+%23%3A+rate+is+missing",
	} {
		b.Run(name, func(b *testing.B) {
			late := 0
			for b.Loop() {
				response, err := s.server.Client().Get(s.address(path))
				require.NoError(b, err)
				_, err = io.Copy(io.Discard, response.Body)
				require.NoError(b, err)
				require.NoError(b, response.Body.Close())
				if response.StatusCode != http.StatusOK {
					late++
				}
			}
			b.ReportMetric(float64(late)/float64(b.N), "late/op")
		})
	}
}
