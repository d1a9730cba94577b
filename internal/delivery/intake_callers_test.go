package delivery

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStoreWithoutAnIntakeWatchesNoRun(t *testing.T) {
	var callers IntakeCallers

	require.False(t, callers.BeginRun("billing"))
}

func TestOnlyCallersOfAnIntakeStayWatched(t *testing.T) {
	var callers IntakeCallers
	callers.AddIntake()

	for range trialRuns {
		require.True(t, callers.BeginRun("billing"))
		require.True(t, callers.BeginRun("shipping"))
	}
	callers.RecordCall("billing")

	require.True(t, callers.BeginRun("billing"))
	require.False(t, callers.BeginRun("shipping"))
}
