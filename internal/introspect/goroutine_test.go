package introspect

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGoroutine(t *testing.T) {
	own, err := Goroutine()
	require.NoError(t, err)

	t.Run("another goroutine", func(t *testing.T) {
		other, err := Goroutine()
		require.NoError(t, err)
		require.NotEqual(t, own, other)
	})

	for _, trace := range []string{"", "goroutine #7 [running]:", "thread 7 [running]:", "goroutine 0 [idle]:"} {
		_, err := parseGoroutine(trace)
		require.ErrorContains(t, err, "cannot read a goroutine ID", trace)
	}
}
