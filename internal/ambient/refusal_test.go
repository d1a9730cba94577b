package ambient

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
)

func TestRefusalLeavesNoRecord(t *testing.T) {
	recorded := func() bool {
		_, found := lastRejectionByGoroutine.Load(goroutineID())
		return found
	}

	refuse := func(ctx context.Context) error { return NewRejection(ErrNoContext).failUnitsOfWork(ctx) }
	before := RejectionCount()
	require.Error(t, refuse(t.Context()))
	require.False(t, recorded(), "outside a unit of work")

	require.NoError(t, introspect.CallInUnit(t.Context(), false, func(ctx context.Context) error {
		require.Error(t, introspect.CallInUnit(ctx, false, refuse))
		require.ErrorIs(t, TakeRejectionSince(before), ErrLostContext)
		require.NoError(t, TakeRejectionSince(RejectionCount()), "a later callback is not affected")
		return nil
	}))

	require.ErrorIs(t, TakeRejectionSince(before), ErrLostContext, "the outer callback fails too")
	require.False(t, recorded())

	require.Panics(t, func() {
		_ = introspect.CallInUnit(t.Context(), false, func(ctx context.Context) error {
			defer ForgetRejections(before)
			panic(refuse(ctx))
		})
	})

	require.False(t, recorded())
}
