package console_test

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// fill runs an INSERT … SELECT for the numbers i from 1 to n.
func (b *bench) fill(t *testing.T, n int, insert string) {
	t.Helper()
	_, err := b.db.Exec(fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) %s FROM n ORDER BY i`, n, insert))
	require.NoError(t, err)
}

// inSeconds returns the SQL for a time that is an expression's seconds from now.
func (b *bench) inSeconds(seconds string) string {
	if b.inbox.UnitOfWork().Dialect().Name == dialect.Postgres.Name {
		return "now() + (" + seconds + ") * interval '1 second'"
	}
	return "(unixepoch() + " + seconds + ") * 1000000"
}

// applyToAll confirms an action on all matching messages, and continues it until it ends.
func (b *bench) applyToAll(t *testing.T, query string) (page string) {
	t.Helper()
	page = b.get(t, "confirm?all=1&"+query, http.StatusOK)
	require.NotContains(t, page, "covers only")
	for more := true; more; more = regexp.MustCompile(`<button>Continue`).MatchString(page) {
		page = b.post(t, "change", http.StatusOK, fields(page)...)
	}
	return page
}

func TestE1_ReplayOfAllMessagesKeepsTheirOrder(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		const n = 600 // several steps of a scan
		columns := "topic, message_id, payload, metadata, ordering_key, state, last_error, due_at, finished_at"
		values := "'orders', 'm-' || (1000 + i), '', '{}', 'key', 'dead', 'failed', " + b.inSeconds("-7200") + ", " + b.inSeconds("i - 7200")
		b.fill(t, n, "INSERT INTO inbox_stored (consumer, "+columns+") SELECT 'billing', "+values)
		b.fill(t, n, "INSERT INTO outbox_messages ("+columns+") SELECT "+values)

		for box, table := range map[string]string{"inbox": "inbox_stored", "outbox": "outbox_messages"} {
			require.Contains(t, b.applyToAll(t, "action=replay&box="+box), fmt.Sprintf("<strong>%d</strong> of <strong>%[1]d</strong>", n))
			var overtaken int
			require.NoError(t, b.db.QueryRow(`SELECT count(*) FROM (SELECT message_id, lag(message_id) OVER (ORDER BY seq) AS previous FROM `+table+`) AS m
				WHERE previous > message_id`).Scan(&overtaken))
			require.Zero(t, overtaken, box)
		}
	})
}

// The order of the numbers does not change when a message fails again during the action.
func TestE1_GiveUpOfAllMessagesDoesNotDependOnTheirLastFailure(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		const n = 600
		b.fill(t, n, "INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, rejections, last_error, due_at) "+
			"SELECT 'billing', 'orders', 'm-' || i, '', '{}', 1, 'failed', "+b.inSeconds("3600"))
		failed := b.inSeconds("(i % 2) * 120 - 60") // every other message fails after the scan has begun
		b.fill(t, n, "INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at) "+
			"SELECT 'billing', 'm-' || i, 'orders', 1, 'failed', "+b.inSeconds("-60")+", "+failed)
		require.Contains(t, b.applyToAll(t, "action=give-up&state=retrying&box=inbox"), fmt.Sprintf("<strong>%d</strong> of <strong>%[1]d</strong>", n))
	})
}

func TestE1_FailuresHavePages(t *testing.T) {
	b := onSQLite(t)
	const n = 120
	b.fill(t, n, `INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, last_error, finished_at)
		SELECT 'billing', 'orders', 'm-' || i, '', '{}', 'dead', 'no customer ' || char(103 + i % 20, 103 + i / 20), `+b.inSeconds("-60"))
	groups := regexp.MustCompile(`>(no customer \w+)</a>`)

	next := regexp.MustCompile(`rel="next" href="\./([^"]+)"`)
	var sizes []int
	seen := map[string]bool{}
	for path := "failures?consumer=billing"; path != ""; {
		require.Contains(t, path, "consumer=billing")
		page := b.get(t, path, http.StatusOK)

		found := groups.FindAllStringSubmatch(page, -1)
		for _, group := range found {
			seen[group[1]] = true
		}

		sizes = append(sizes, len(found))
		path = ""
		if link := next.FindStringSubmatch(page); link != nil {
			path = html.UnescapeString(link[1])
		}
	}

	require.Equal(t, []int{50, 50, 20}, sizes)
	require.Len(t, seen, n)
	require.Contains(t, b.get(t, "failures?page=9223372036854775807", http.StatusOK), "Groups 101 to 120 of 120.")
	require.Contains(t, b.get(t, "failures?page=0", http.StatusBadRequest), "use a number from 1")
}
