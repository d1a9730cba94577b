package uow

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestA8_CommitContextOutlivesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caller, cancel := context.WithCancel(t.Context())
		late := &commitContext{Context: caller}
		defer late.close()

		require.NoError(t, late.Err())
		require.Nil(t, late.delayed, "Err sets up nothing before a cancellation")

		cancel()
		require.NoError(t, late.Err())
		time.Sleep(cleanupTimeout)
		synctest.Wait()
		require.ErrorIs(t, late.Err(), context.Canceled)
	})
}

func TestA8_ClosedCommitContextHasAnError(t *testing.T) {
	late := &commitContext{Context: t.Context()}
	done := late.Done()
	late.close()
	<-done
	require.ErrorIs(t, late.Err(), context.Canceled)
}
