package outboxstore_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// Accepted messages are claimed, released and renewed like outbox messages, so these statements in outbox.sql and
// inbox_sqlqueue.sql must stay in sync.
func TestQueueHasTheStatementsOfTheOutbox(t *testing.T) {
	asOutbox := strings.NewReplacer("inbox_stored", "outbox_messages", "'accepted'", "'pending'")
	consumerSubject := regexp.MustCompile(`([a-z]\.)?consumer = [$?]11(::text)? AND |consumer, ` +
		`| AND \(\((LENGTH\()?[$?]12(?s:.*?)\) IS TRUE\)`)
	inOrder := regexp.MustCompile(`(?s) OR \(o\.attempt.*?false\)\)` +
		`| AND (\(IF\(NOT EXISTS|\(\(SELECT CASE WHEN).*?IS NOT TRUE\)`)

	// The spaces before the filters of a claim, which are empty in the outbox.
	emptyPart := regexp.MustCompile(`(\S) +\)`)

	// MySQL's walk through the ordering keys.
	keysAfter := regexp.MustCompile(`(?s)\(SELECT (''|CAST\(\$11 AS BINARY\)) AS (nothing|queue) UNION` +
		`.*?y\.lane > (CONCAT\()?(walk\.\w+)(, a\.nothing\))?`)

	// With row locks, the renewal in inbox_sqlqueue.sql skips rows that a handler has locked.
	// Compare only its assignment and conditions.
	renewal := regexp.MustCompile(`(lease_until = .+?)(?: FROM| WHERE|;|$)|(lease_token = g\.lease_token)|(state = 'leased')`)

	// A retry queue also reads the due keys of its main queue. The groups match the query for a queue's own keys.
	mainQueue := regexp.MustCompile(`(?s)SELECT k\.ordering_key FROM \(SELECT \$11.*?LATERAL \((.*?)\) AS k` +
		`|\((\(SELECT ordering_key FROM [^$]*\$11[^$]*\$7\))\s+UNION ALL.*?LIMIT \$7\)\)`)

	// Only a queue reports expired leases. On SQLite, that takes the owner of each picked row.
	expired := regexp.MustCompile(`,\s+(CASE WHEN (o\.)?attempt > 1 .*|g\.expired) AS lease_expired`)
	picked := strings.NewReplacer(
		"since, owner, bytes", "since, bytes",
		"oldest.since, o.lease_owner,", "oldest.since,",
		"picked(seq, owner)", "picked(seq)",
		"SELECT seq, owner FROM (SELECT seq, owner,", "SELECT seq FROM (SELECT seq,",
	)

	// Only a queue has these columns.
	queueOnly := regexp.MustCompile(`, (o\.)?digest, (o\.)?must_run`)

	// On SQLite, each table has its own indexes for the ordering keys that have a due row.
	readyKeys := regexp.MustCompile(`(?s)ready AS NOT MATERIALIZED \(.*?\n\)`)

	// Only the outbox counts unclassified rejections, and stores an outage error with a release.
	outboxOnly := regexp.MustCompile(`(?m), (o\.)?unclassified$|,\n    (o\.)?outage_\w+ = .*[^,\n]|, error text`)

	for _, d := range []dialect.Dialect{dialect.Postgres, dialect.SQLite, dialect.MySQL} {
		outbox, err := d.Load("outbox.sql")
		require.NoError(t, err)
		stored, err := d.Load("inbox_sqlqueue.sql")
		require.NoError(t, err)

		ownKeys := mainQueue.ReplaceAllString(stored["claim_due_keys"], "$1$2")
		stored["claim_due_keys"] = strings.ReplaceAll(ownKeys, "q.name", "$11")
		for _, name := range []string{
			"reserve_numbers",
			"use_indexes_to_claim",
			"claim_bounded",
			"claim_marked",
			"claim_due_keys",
			"release_claims",
			"renew_claims",
		} {
			stored[name] = picked.Replace(expired.ReplaceAllString(stored[name], ""))
			stored[name] = queueOnly.ReplaceAllString(stored[name], "")
			outbox[name] = outboxOnly.ReplaceAllString(outbox[name], "")
			outbox[name] = readyKeys.ReplaceAllString(outbox[name], "")
			stored[name] = readyKeys.ReplaceAllString(stored[name], "")
			outbox[name] = keysAfter.ReplaceAllString(outbox[name], "$4")
			stored[name] = keysAfter.ReplaceAllString(stored[name], "$4")
			outboxWords := strings.Fields(emptyPart.ReplaceAllString(outbox[name], "$1)"))

			plain := asOutbox.Replace(inOrder.ReplaceAllString(stored[name], ""))
			plain = consumerSubject.ReplaceAllString(plain, "")
			plain = strings.ReplaceAll(plain, "$13", "$11") // the mark
			storedWords := strings.Fields(emptyPart.ReplaceAllString(plain, "$1)"))

			if name == "renew_claims" && d.Name != dialect.SQLite.Name {
				outboxWords = capturedParts(renewal, outboxWords)
				storedWords = capturedParts(renewal, storedWords)
				require.Len(t, outboxWords, 3, d.Name)
			}

			for i := range min(len(outboxWords), len(storedWords)) {
				require.Equal(t, outboxWords[i], storedWords[i],
					"%s: %s: after %q", d.Name, name, outboxWords[max(0, i-10):i])
			}

			require.Len(t, storedWords, len(outboxWords), "%s: %s", d.Name, name)
		}
	}
}

// capturedParts returns the captured text of each match in words, sorted and without duplicates.
func capturedParts(of *regexp.Regexp, words []string) (found []string) {
	for _, groups := range of.FindAllStringSubmatch(strings.Join(words, " "), -1) {
		found = append(found, strings.Join(groups[1:], ""))
	}
	slices.Sort(found)
	return slices.Compact(found)
}
