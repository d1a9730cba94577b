//go:build extended

package upgrade

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// D3: a forwarder prevents the migration before it has written its first heartbeat. The migration runs in a process
// of the new release, because the tests' own process does not wait for that heartbeat.
func TestD3_StartingForwarderPreventsTheUpgrade(t *testing.T) {
	onEveryEngine(t, oldRelease, func(t *testing.T, db *database) {
		current := newRelease.start(t, db)
		old := oldRelease.start(t, db)
		old.do("start", "forwarder")

		require.ErrorContains(t, current.try("cli", "migrate", "up"), "live heartbeat")

		db.requireSchemaVersion("1")
		old.do("stop")
	})
}
