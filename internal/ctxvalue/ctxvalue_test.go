package ctxvalue_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
)

type key string

func TestWithValuesOfTakesOnlyTheValues(t *testing.T) {
	batch, cancelBatch := context.WithCancel(context.WithValue(t.Context(), key("batch"), 1))
	defer cancelBatch()
	message, cancelMessage := context.WithCancel(context.WithValue(t.Context(), key("message"), 2))
	defer cancelMessage()

	derived, cancel := context.WithCancel(ctxvalue.WithValuesOf(batch, message))
	defer cancel()

	require.Nil(t, derived.Value(key("batch")))
	require.Equal(t, 2, derived.Value(key("message")))

	cancelMessage()
	require.NoError(t, derived.Err())

	cancelBatch()
	<-derived.Done()
}

func TestNodeAddsAValueWithoutAnAllocation(t *testing.T) {
	type stateKey struct{}
	parent := context.WithValue(t.Context(), key("parent"), 1)
	state := new(struct{ node ctxvalue.Node })

	var ctx context.Context
	allocations := testing.AllocsPerRun(1, func() { ctx = state.node.WithValue(parent, stateKey{}, state) })

	require.Zero(t, allocations)
	require.Same(t, state, ctx.Value(stateKey{}))
	require.Equal(t, 1, ctx.Value(key("parent")))
}
