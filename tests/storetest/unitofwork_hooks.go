package storetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func afterCommit(t *testing.T, b *bench) {
	var order []string
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, uow.AfterCommit(ctx, func() {
			order = append(order, "hook")
			// Do has released the connection, so this query works even with a pool of one.
			b.requireEffects(t, "m")
		}))

		require.NoError(t, b.work.Do(ctx, func(ctx context.Context) error {
			return uow.AfterCommit(ctx, func() { order = append(order, "hook of the inner one") })
		}))
		order = append(order, "function")

		return b.effect(ctx, "m")
	}))

	require.Equal(t, []string{"function", "hook of the inner one", "hook"}, order)
}

func afterRollback(t *testing.T, b *bench) {
	var ended []bool
	register := func(ctx context.Context) {
		require.NoError(t, uow.AfterCommit(ctx, func() { t.Error("it was rolled back") }))
		require.NoError(t, backend.Of(b.work).AfterEnd(ctx, func(committed bool) { ended = append(ended, committed) }))
	}

	_ = b.work.Do(t.Context(), func(ctx context.Context) error {
		register(ctx)
		return errPlanned
	})
	require.Equal(t, []bool{false}, ended)

	require.Panics(t, func() {
		_ = b.work.Do(t.Context(), func(ctx context.Context) error {
			register(ctx)
			panic("planned")
		})
	})
	require.Equal(t, []bool{false, false}, ended)

	ctx, cancel := context.WithCancel(t.Context())
	_ = b.work.Do(ctx, func(ctx context.Context) error {
		register(ctx)
		cancel()
		return nil
	})
	require.Equal(t, []bool{false, false, false}, ended)
}

func afterSavepoint(t *testing.T, b *bench) {
	var ended []string
	note := func(ctx context.Context, name string) {
		require.NoError(t, backend.Of(b.work).AfterEnd(ctx, func(committed bool) {
			if committed {
				name += " committed"
			}
			ended = append(ended, name)
		}))
	}

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		note(ctx, "before")
		require.Error(t, b.work.Do(ctx, func(ctx context.Context) error {
			note(ctx, "undone")
			require.NoError(t, b.work.Do(ctx, func(ctx context.Context) error {
				note(ctx, "undone with it")
				return nil
			}))
			return errPlanned
		}))

		require.Equal(t, []string{"undone with it", "undone"}, ended, "the hooks run when the savepoint is rolled back")

		require.NoError(t, b.work.Do(ctx, func(ctx context.Context) error {
			note(ctx, "inner")
			return nil
		}))
		note(ctx, "after")
		return nil
	}))

	require.Equal(t, []string{
		"undone with it",
		"undone",
		"after committed",
		"inner committed",
		"before committed",
	}, ended)
}

func afterCommitNeedsOwnTransaction(t *testing.T, b *bench) {
	never := func() { t.Error("the hook ran without a transaction of this unit of work") }
	require.ErrorIs(t, uow.AfterCommit(t.Context(), never), uow.ErrNoTransaction)

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		require.ErrorIs(t, uow.AfterCommit(uow.Detach(ctx), never), uow.ErrNoTransaction)
		return nil
	}))

	require.NoError(t, b.asOwner(t, nil, func(_ context.Context, join joinFunc) {
		require.NoError(t, join(func(ctx context.Context) error {
			require.ErrorIs(t, uow.AfterCommit(ctx, never), uow.ErrJoined)
			return nil
		}))
	}))
}
