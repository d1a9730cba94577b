//go:build extended && release

package paths_test

import (
	"slices"
	"testing"
)

// TestAllScenarios runs every cell on the servers. It omits SQLite, where TestScenarios runs every cell.
func TestAllScenarios(t *testing.T) {
	for _, engine := range []string{"postgres", "mariadb"} {
		runTable(t, engine, slices.Clone)
	}
}
