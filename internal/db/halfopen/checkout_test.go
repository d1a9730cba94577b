package halfopen

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// uncanceled has a deadline in the past, like a detached context that overrides only Done and Err.
type uncanceled struct{ context.Context }

func (uncanceled) Deadline() (time.Time, bool) { return time.Time{}, true }

func TestA19_FailedCheckoutReturnsIfTheContextIsNeverCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := Acquire(uncanceled{context.Background()}, &Monitor{}, func(context.Context) (int, error) { return 0, io.EOF })
		require.ErrorIs(t, err, io.EOF)
	})
}
