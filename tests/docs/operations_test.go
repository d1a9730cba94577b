package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// Every alert says what it is about and leads to its own part of the runbook, which has no others.
func TestAlertsAreInTheRunbook(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "docs/operations/alerts.yml"))
	require.NoError(t, err)
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				Labels, Annotations map[string]string
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(text, &rules))
	var alerts []string
	for _, rule := range rules.Groups[0].Rules {
		alerts = append(alerts, rule.Alert)
		require.NotEmpty(t, rule.Expr, rule.Alert)
		require.NotEmpty(t, rule.Annotations["summary"], rule.Alert)
		require.Contains(t, []string{"page", "ticket"}, rule.Labels["severity"], rule.Alert)
		require.Equal(t, "docs/operations/runbook.md#"+strings.ToLower(rule.Alert), rule.Annotations["runbook"])
	}
	runbook, err := os.ReadFile(filepath.Join(root, "docs/operations/runbook.md"))
	require.NoError(t, err)
	var parts []string
	for _, m := range regexp.MustCompile(`(?m)^## (WatermillInbox\w+)$`).FindAllStringSubmatch(string(runbook), -1) {
		parts = append(parts, m[1])
	}
	require.Equal(t, alerts, parts)
}

// logged finds the texts of log lines in the library's packages. Those of the forwarder get their first
// word, what the rows are of, where they are written.
func logged(t *testing.T) (all string, errors []string) {
	line := regexp.MustCompile(`(\w+)\.(Error|logError|failed)\((?:r\.f, )?"([^"]+)"`)
	var source strings.Builder
	for path, text := range tree(t, ".go") {
		library := regexp.MustCompile(`^\.\./\.\./(middleware|router|inboxstore|outboxstore|uow|console|internal/transport)/`).MatchString(path)
		if !library || strings.HasSuffix(path, "_test.go") {
			continue
		}
		source.WriteString(text)
		for _, m := range line.FindAllStringSubmatch(text, -1) {
			text := m[3]
			if m[2] != "Error" {
				text = "Outbox " + text
			}
			errors = append(errors, text)
		}
	}
	return source.String(), errors
}

// The log lines that the manual explains are those that the code writes, and every error that the library reports is explained.
func TestFixedLogLines(t *testing.T) {
	source, errors := logged(t)
	require.Greater(t, len(errors), 20)
	require.NotRegexp(t, `\.Error\(("[^"]+"|\w+), nil,`, source, "such a line says error=<nil>")
	page, err := os.ReadFile(filepath.Join(root, "docs/operations/metrics.md"))
	require.NoError(t, err)
	_, table, found := strings.Cut(string(page), "## Log lines")
	require.True(t, found)
	var documented []string
	for _, m := range regexp.MustCompile("(?m)^\\| (?:info|error) \\| `([^`]+)` \\|").FindAllStringSubmatch(table, -1) {
		documented = append(documented, m[1])
		assert.Contains(t, source, `"`+strings.TrimPrefix(m[1], "Outbox "), "docs/operations/metrics.md explains a line that nobody writes")
	}
	for _, text := range errors {
		explained := false
		for _, begin := range documented {
			explained = explained || strings.HasPrefix(text, begin)
		}
		assert.True(t, explained, "docs/operations/metrics.md does not explain %q", text)
	}
}
