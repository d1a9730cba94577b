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

	refuse := func(ctx context.Context) error { return Refuse(ErrNoContext).failUnitsOfWork(ctx) }
	before := Refusals()
	require.Error(t, refuse(t.Context()))
	require.False(t, recorded(), "outside a unit of work")

	require.NoError(t, introspect.CallInUnit(t.Context(), false, func(ctx context.Context) error {
		require.Error(t, introspect.CallInUnit(ctx, false, refuse))
		require.ErrorIs(t, RefusedSince(before), ErrLostContext)
		require.NoError(t, RefusedSince(Refusals()), "a later callback is not affected")
		return nil
	}))

	require.ErrorIs(t, RefusedSince(before), ErrLostContext, "the outer callback fails too")
	require.False(t, recorded())

	require.Panics(t, func() {
		_ = introspect.CallInUnit(t.Context(), false, func(ctx context.Context) error {
			defer ForgetRefusals(before)
			panic(refuse(ctx))
		})
	})

	require.False(t, recorded())
}
