package failure

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestCanceledLookupLogsNoError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err := RetryLookup(ctx, nil, func(err error) { t.Errorf("logged: %v", err) }, ctx.Err)

	require.ErrorIs(t, err, inbox.ErrInterrupted)
}

func TestLookupIsRepeatedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []error{inbox.ErrStore, inbox.ErrStore, nil}
		var logged []error

		err := RetryLookup(t.Context(), nil, func(err error) { logged = append(logged, err) }, func() error {
			return results[len(logged)]
		})

		require.NoError(t, err)
		require.Equal(t, results[:2], logged)
	})
}

func TestShutdownInterruptsALookup(t *testing.T) {
	closing := make(chan struct{})
	close(closing)

	err := RetryLookup(t.Context(), closing, func(error) {}, func() error { return context.DeadlineExceeded })

	require.ErrorIs(t, err, inbox.ErrInterrupted)
}
