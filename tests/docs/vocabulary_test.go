//go:build extended

package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A reader who searches for a standard term finds a heading on the page that covers it.
func TestSearchTermsAreHeadings(t *testing.T) {
	for term, page := range map[string]string{
		"idempotent consumer":  "handlers.md",
		"deduplication":        "handlers.md",
		"concurrency":          "handlers.md",
		"transactional outbox": "outbox.md",
		"exponential backoff":  "retries.md",
		"dead-letter queue":    "retries.md",
		"poison message":       "retries.md",
		"graceful shutdown":    "production.md",
		"connection pool":      "production.md",
		"admin UI":             "console-and-cli.md",
	} {
		text, err := os.ReadFile(filepath.Join(root, "docs", page))
		require.NoError(t, err)
		found := regexp.MustCompile(`(?mi)^#+ .*` + term).Match(text)
		assert.True(t, found, "docs/%s has no heading with %q", page, term)
	}
}

// The manual, the library and the CLI use the field's standard terms.
func TestStandardVocabulary(t *testing.T) {
	standard := map[string]string{
		"is away": "is unavailable", "for good": "permanently", "for ever": "indefinitely",
		"time-out": "timeout", "time-outs": "timeouts", "sign of life": "heartbeat", "page for operators": "console",
		"next try": "retry", "order counts": "ordering matters", "gets through": "processes",
		"somebody": "the component's name", "nobody": "the component's name",
	}

	// These texts are interfaces: log prefixes, two stored names, a check name and a Unix user.
	fixed := []string{"(waits for its next try)", "", "somebody at the operator's page", "",
		`"time-outs"`, "", "'time-outs'", "", "`time-outs`", "", "`nobody`", ""}
	prefixes, err := os.ReadFile("testdata/log_prefixes.txt")
	require.NoError(t, err)

	for entry := range strings.Lines(string(prefixes)) {
		_, prefix, _ := strings.Cut(strings.TrimSpace(entry), " ")
		fixed = append(fixed, prefix, "")
	}

	withoutFixed := strings.NewReplacer(fixed...)

	excluded := regexp.MustCompile(`^\.\./\.\./(tests|internal/testutil/services)/.*\.go$|/(testdata|migrations)/|_test\.go$`)
	separator := regexp.MustCompile(`[^a-z_-]+`)
	for _, ending := range []string{".md", ".go", ".sql", ".html"} {
		for path, text := range tree(t, ending) {
			if excluded.MatchString(filepath.ToSlash(path)) {
				continue
			}

			words := " " + separator.ReplaceAllString(strings.ToLower(withoutFixed.Replace(text)), " ") + " "
			for phrase, term := range standard {
				if strings.Contains(words, " "+phrase+" ") {
					assert.Failf(t, "Nonstandard term", "%s has %q; write %s", path, phrase, term)
				}
			}
		}
	}
}
