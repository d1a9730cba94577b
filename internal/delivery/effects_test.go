package delivery

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestA28_FailureLosesTheWorkOfATransactionButNotALeasedWrite(t *testing.T) {
	use := func(e *Effects) error {
		e.UsedDatabase(context.Background())
		return nil
	}

	t.Run("transaction", func(t *testing.T) {
		var e Effects
		e.Begin()
		require.False(t, e.LostByFailure())

		require.NoError(t, use(&e))
		require.True(t, e.LostByFailure())
	})

	t.Run("function of an intake", func(t *testing.T) {
		var e Effects
		e.Begin()

		require.NoError(t, e.InterceptDatabaseUse(func() {}, func() error { return use(&e) }))
		require.True(t, e.LostByFailure())
	})

	t.Run("leased handler", func(t *testing.T) {
		var e Effects
		e.BeginLeased()

		require.NoError(t, use(&e))
		require.False(t, e.LostByFailure())

		e.AddedEffect() // a buffered message
		require.True(t, e.LostByFailure())
	})
}
