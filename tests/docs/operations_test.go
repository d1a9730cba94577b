//go:build extended

package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

// Every alert has a description and links to its runbook section. The runbook lists no other alerts.
func TestAlertsAreInTheRunbook(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "docs/monitoring/alerts.yml"))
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
		require.Equal(t, "docs/monitoring/runbook.md#"+strings.ToLower(rule.Alert), rule.Annotations["runbook"])
	}

	runbook, err := os.ReadFile(filepath.Join(root, "docs/monitoring/runbook.md"))
	require.NoError(t, err)

	var parts []string
	for _, m := range regexp.MustCompile(`(?m)^## (WatermillInbox\w+)$`).FindAllStringSubmatch(string(runbook), -1) {
		parts = append(parts, m[1])
	}

	require.Equal(t, alerts, parts)
}
