//go:build extended

package docs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

// alertCasesFile holds promtool's unit tests of the alert rules. They run in the matrix.
const alertCasesFile = "tests/docs/testdata/alerts_test.yml"

// decodeFile decodes a YAML or JSON file of the repository.
func decodeFile(t *testing.T, path string, into any) {
	text, err := os.ReadFile(filepath.Join(root, path))
	require.NoError(t, err)
	require.NoError(t, yaml.Unmarshal(text, into))
}

func TestEveryAlertHasAFiringAndAQuietCase(t *testing.T) {
	var cases struct {
		Tests []struct {
			Checks []struct {
				Alert    string `yaml:"alertname"`
				Expected []any  `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	decodeFile(t, alertCasesFile, &cases)

	fires := map[string]bool{}
	staysQuiet := map[string]bool{}
	for _, test := range cases.Tests {
		for _, check := range test.Checks {
			if len(check.Expected) > 0 {
				fires[check.Alert] = true
			} else {
				staysQuiet[check.Alert] = true
			}
		}
	}

	var rules struct {
		Groups []struct{ Rules []struct{ Alert string } }
	}
	decodeFile(t, "docs/monitoring/alerts.yml", &rules)
	require.NotEmpty(t, rules.Groups)

	for _, group := range rules.Groups {
		for _, rule := range group.Rules {
			assert.True(t, fires[rule.Alert], "%s has no case in which %s fires", alertCasesFile, rule.Alert)
			assert.True(t, staysQuiet[rule.Alert], "%s has no case in which %s stays quiet", alertCasesFile, rule.Alert)
		}
	}
}

// A service can have only an inbox or only an outbox, so the lists of jobs and routers must read the gauges of both.
func TestDashboardListsServicesWithOneStore(t *testing.T) {
	var dashboard struct {
		Templating struct {
			List []struct {
				Name  string
				Query any // an object, except for the data source
			}
		}
	}
	decodeFile(t, "docs/monitoring/dashboard.json", &dashboard)

	queries := map[string]any{}
	for _, variable := range dashboard.Templating.List {
		if object, ok := variable.Query.(map[string]any); ok {
			queries[variable.Name] = object["query"]
		}
	}

	const bothGauges = `__name__=~"watermill_inbox_(outbox|stored)_depth"`
	assert.Contains(t, queries["job"], bothGauges)
	assert.Contains(t, queries["router"], bothGauges)
}
