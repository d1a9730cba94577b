//go:build extended

package docs

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Only a logline.Warning can be rejected, so every other warning needs an explicit decision.
func TestEveryWarningIsClassified(t *testing.T) {
	var risks, others []string
	for _, line := range declaredLogLines(t) {
		warning := strings.HasPrefix(line.message, "WARNING: ")
		if warningAnchors[line.level] != "" {
			assert.True(t, warning, "the message of %s must start with WARNING", line.event)
			risks = append(risks, line.event)
		} else if warning {
			others = append(others, line.event)
		}
	}

	harmless, err := os.ReadFile("testdata/harmless_warnings.txt")
	require.NoError(t, err)
	assert.ElementsMatch(t, others, strings.Fields(string(harmless)),
		"declare a warning about an unsafe setup as a logline.Risk, Caution or Advisory; list an incident or a hint in testdata/harmless_warnings.txt")

	slices.Sort(risks)
	assert.Equal(t, risks, logline.RiskEvents, "update internal/observe/logline/risk_events.go")
}

// A reader of limits.md relies on the router for the setups that the page calls rejected.
func TestRejectedSetupsAreRisks(t *testing.T) {
	levels := map[string]string{}
	for _, line := range declaredLogLines(t) {
		levels[line.event] = line.level
	}

	rejected := regexp.MustCompile(`\[[Rr]ejected\]\(reference/log-events\.md#(\w+_\w+)\)`).FindAllStringSubmatch(manual(t)["limits.md"], -1)
	require.NotEmpty(t, rejected)

	for _, m := range rejected {
		assert.Equal(t, "risk", levels[m[1]], m[1])
	}
}
