package introspect

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func inHandler(pool PoolID, fn func()) {
	_ = CallInHandler(context.Background(), pool, func(context.Context) error {
		fn()
		return nil
	})
}

func TestInHandlerOnFindsExactlyTheHandlersPool(t *testing.T) {
	pools := []PoolID{1, 2, 3}

	for _, outer := range pools {
		for _, inner := range pools {
			inHandler(outer, func() {
				inHandler(inner, func() {
					for _, asked := range pools {
						want := asked == outer || asked == inner
						require.Equal(t, want, InHandlerOn(asked), "pool %d, in handlers on %d and %d", asked, outer, inner)
					}
				})
			})
		}
	}
}

func TestInHandlerOnIgnoresThePoolOfAConcurrentHandler(t *testing.T) {
	inHandler(1, func() {
		found := make(chan []bool)
		go inHandler(2, func() { found <- []bool{InHandlerOn(1), InHandlerOn(2)} })

		require.Equal(t, []bool{false, true}, <-found)
		require.False(t, InHandlerOn(2))
	})
}

func TestInHandlerOnIgnoresOtherGoroutines(t *testing.T) {
	const pool = 1

	inHandler(pool, func() {
		found := make(chan bool)
		go func() { found <- InHandlerOn(pool) }()

		require.False(t, <-found)
	})
}

func TestLeasedHandlerIsACallbackButNoUnitOfWork(t *testing.T) {
	inHandler(1, func() { require.Equal(t, 1, OpenCallbacks()) })

	_ = CallInLease(t.Context(), func(context.Context) error {
		require.Equal(t, 1, OpenCallbacks())
		require.False(t, InUnitOfWork())
		return nil
	})
}
