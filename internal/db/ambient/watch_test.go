package ambient

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

func hasRecord() bool {
	_, found := callsByGoroutine.Load(goroutineID())
	return found
}

func rejectCall() { NewRejection(ErrNoContext).FailUnitsOfWork(context.Background()) }

// watchCallback runs fn as a unit of work does, and stores the rejection that its watch finds.
func watchCallback(found **Rejection, fn func()) {
	watch := StartWatch()
	defer func() { *found = watch.End() }()

	_ = introspect.CallInUnit(context.Background(), func(context.Context) error {
		fn()
		return nil
	})
}

func TestRejectionOutsideACallbackLeavesNoRecord(t *testing.T) {
	rejectCall()

	require.False(t, hasRecord())
}

func TestRejectionReachesOnlyTheOpenCallbacks(t *testing.T) {
	var outer, inner, later *Rejection
	watchCallback(&outer, func() {
		watchCallback(&inner, rejectCall)
		watchCallback(&later, func() {})
	})

	require.NotNil(t, inner)
	require.Same(t, inner, outer)
	require.Nil(t, later)
	require.False(t, hasRecord())
}

func TestRejectionSurvivesAPanic(t *testing.T) {
	var outer, inner *Rejection
	require.Panics(t, func() {
		watchCallback(&outer, func() {
			watchCallback(&inner, func() {
				rejectCall()
				panic("rejected")
			})
		})
	})

	require.NotNil(t, inner)
	require.Same(t, inner, outer)
	require.False(t, hasRecord())
}

func TestDryRunCallIsNoRejection(t *testing.T) {
	var found *Rejection
	watchCallback(&found, func() {
		watch := StartWatch()
		require.False(t, watch.UsedDryRun())

		RecordDryRunCall()
		require.True(t, watch.UsedDryRun())
		require.False(t, StartWatch().UsedDryRun(), "a later run")
	})

	require.Nil(t, found)
	require.False(t, hasRecord())
}
