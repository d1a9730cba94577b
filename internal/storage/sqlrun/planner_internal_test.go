package sqlrun

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOldFindingOfSmallTablesServesSomeMoreCalls(t *testing.T) {
	var r Runner
	r.planner.sizes.Store("measure", &tableSize{validUntil: time.Now().Add(-time.Hour)})

	for range recheckSmallAfterUses {
		require.True(t, r.IsKnownSmall("measure"))
	}
	require.False(t, r.IsKnownSmall("measure"))
}

// A truncated table needs the settings again, so this finding must expire however seldom it is used.
func TestOldFindingOfLargeTablesHasExpired(t *testing.T) {
	var p planner
	p.sizes.Store("measure", &tableSize{large: true, validUntil: time.Now().Add(-time.Hour)})

	large, known := p.cachedSize("measure")
	require.False(t, large)
	require.False(t, known)
}
