package outboxstore

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestErrorOfSeveralClassesHasTheTypeThatDecidesItsRetry(t *testing.T) {
	err := errors.Join(ErrUnavailable, ErrBusy, ErrRejected)

	// A result that depended on the order of a map would differ between calls.
	for range 100 {
		require.Equal(t, "rejected", errorType(err))
	}
}
