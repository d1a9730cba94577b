package health

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// fill opens n connections, and leaves them idle.
func (s *service) fill(t *testing.T, n int) {
	if n > 0 {
		require.NoError(t, s.work.Do(t.Context(), func(context.Context) error { s.fill(t, n-1); return nil }))
	}
}
