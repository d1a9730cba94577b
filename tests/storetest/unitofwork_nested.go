package storetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A nested Do uses a savepoint, as when one service calls another and both use the unit of work.
func nestedDoUsesASavepoint(t *testing.T, b *bench) {
	for _, test := range []struct {
		name        string
		inner       func(t *testing.T, ctx context.Context) error // runs between the effects "before" and "after"
		outerError  error
		wantError   error
		wantEffects []string
	}{
		{
			name: "inner ok",
			inner: func(_ *testing.T, ctx context.Context) error {
				return b.work.Do(ctx, b.writeEffect("inner", nil))
			},
			wantEffects: []string{"before", "inner", "after"},
		},
		{
			name: "inner ok, outer fails",
			inner: func(_ *testing.T, ctx context.Context) error {
				return b.work.Do(ctx, b.writeEffect("inner", nil))
			},
			outerError: errPlanned,
			wantError:  errPlanned,
		},
		{
			name: "inner error swallowed",
			inner: func(t *testing.T, ctx context.Context) error {
				require.Equal(t, errPlanned, b.work.Do(ctx, b.writeEffect("inner", errPlanned)))
				return nil
			},
			wantEffects: []string{"before", "after"},
		},
		{
			name: "inner error returned",
			inner: func(_ *testing.T, ctx context.Context) error {
				return b.work.Do(ctx, b.writeEffect("inner", errPlanned))
			},
			wantError: errPlanned,
		},
		{
			name: "inner panic recovered",
			inner: func(t *testing.T, ctx context.Context) error {
				require.PanicsWithValue(t, "planned", func() {
					_ = b.work.Do(ctx, func(ctx context.Context) error {
						require.NoError(t, b.effect(ctx, "inner"))
						panic("planned")
					})
				})
				return nil
			},
			wantEffects: []string{"before", "after"},
		},
		{
			name: "inner context ends",
			inner: func(t *testing.T, ctx context.Context) error {
				inner, cancel := context.WithCancel(ctx)
				err := b.work.Do(inner, func(ctx context.Context) error {
					require.NoError(t, b.effect(ctx, "inner"))
					cancel()
					return nil
				})
				require.ErrorIs(t, err, context.Canceled)
				return nil
			},
			wantEffects: []string{"before", "after"},
		},
		{
			name: "innermost undone",
			inner: func(t *testing.T, ctx context.Context) error {
				return b.work.Do(ctx, func(ctx context.Context) error {
					require.Error(t, b.work.Do(ctx, b.writeEffect("innermost", errPlanned)))
					require.NoError(t, b.work.Do(ctx, b.writeEffect("sibling", nil)))
					return b.effect(ctx, "inner")
				})
			},
			wantEffects: []string{"before", "sibling", "inner", "after"},
		},
		{
			name: "innermost kept, inner undone",
			inner: func(t *testing.T, ctx context.Context) error {
				require.Error(t, b.work.Do(ctx, func(ctx context.Context) error {
					require.NoError(t, b.work.Do(ctx, b.writeEffect("innermost", nil)))
					return errPlanned
				}))
				return nil
			},
			wantEffects: []string{"before", "after"},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			b.forgetEffects(t)

			err := b.work.Do(t.Context(), func(ctx context.Context) error {
				require.NoError(t, b.effect(ctx, "before"))
				if err := test.inner(t, ctx); err != nil {
					return err
				}
				require.NoError(t, b.effect(ctx, "after"))
				return test.outerError
			})

			require.ErrorIs(t, err, test.wantError)
			b.requireEffects(t, test.wantEffects...)
		})
	}
}

func nestedStatementFails(t *testing.T, b *bench) {
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, b.effect(ctx, "before"))
		require.Error(t, b.work.Do(ctx, func(ctx context.Context) error {
			require.NoError(t, b.effect(ctx, "inner"))
			return b.exec(ctx, `INSERT INTO storetest_nowhere VALUES (1)`)
		}))
		return b.effect(ctx, "after") // the transaction is still usable, even on Postgres
	}))

	b.requireEffects(t, "before", "after")
}

// createSavepoint creates an application savepoint. loseSavepoint releases it, which also releases every later
// savepoint, so that a rollback to those fails.
func (b *bench) createSavepoint(ctx context.Context) error {
	return b.exec(ctx, `SAVEPOINT application`)
}

func (b *bench) loseSavepoint(ctx context.Context) error {
	return b.exec(ctx, `RELEASE SAVEPOINT application`)
}

func lostSavepoint(t *testing.T, b *bench) {
	err := b.work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, b.effect(ctx, "before"))
		require.NoError(t, b.createSavepoint(ctx))

		inner := b.work.Do(ctx, func(ctx context.Context) error {
			require.NoError(t, b.effect(ctx, "inner"))
			require.NoError(t, b.loseSavepoint(ctx))
			return errPlanned
		})

		require.ErrorIs(t, inner, errPlanned)
		require.ErrorIs(t, inner, uow.ErrRollbackOnly)
		return nil // ignore the error; Do must still roll back everything
	})

	require.ErrorIs(t, err, uow.ErrRollbackOnly)
	b.requireEffects(t)
}

// A joinFunc runs a function in the owner's transaction through [uow.UnitOfWork.Join].
type joinFunc func(func(context.Context) error) error

// asOwner starts a transaction as its owner and calls fn with a function that joins it. The owner
// then commits if result is nil, and rolls back otherwise.
func (b *bench) asOwner(t *testing.T, result error, fn func(ctx context.Context, join joinFunc)) error {
	return b.work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := b.work.Conn(ctx)
		require.NoError(t, err)
		fn(ctx, func(inner func(context.Context) error) error {
			return b.work.Join(uow.Detach(ctx), conn.Native(), inner)
		})
		return result
	})
}

func joinNeverCommits(t *testing.T, b *bench) {
	work := func(ctx context.Context, join joinFunc) {
		require.NoError(t, join(b.writeEffect("joined", nil)))
		if !b.SingleConnection && !b.SingleWriter {
			b.requireEffects(t)
		}
		require.NoError(t, b.effect(ctx, "owner"), "the transaction is still the owner's")
	}

	require.ErrorIs(t, b.asOwner(t, errPlanned, work), errPlanned)
	b.requireEffects(t)

	require.NoError(t, b.asOwner(t, nil, work))
	b.requireEffects(t, "owner", "joined")
}

func joinUndoesItsOwn(t *testing.T, b *bench) {
	require.NoError(t, b.asOwner(t, nil, func(ctx context.Context, join joinFunc) {
		require.NoError(t, b.effect(ctx, "owner"))
		require.Equal(t, errPlanned, join(b.writeEffect("failed", errPlanned)))

		require.Panics(t, func() {
			_ = join(func(ctx context.Context) error {
				require.NoError(t, b.effect(ctx, "panicked"))
				panic("planned")
			})
		})

		require.NoError(t, join(func(ctx context.Context) error {
			require.Error(t, b.work.Do(ctx, b.writeEffect("nested", errPlanned)),
				"a Do in a joined transaction is in it")
			return b.effect(ctx, "joined")
		}))
	}))

	b.requireEffects(t, "owner", "joined")
}

// If the joined work cannot be rolled back to its savepoint, the whole transaction must be rolled
// back. Otherwise the owner could ignore the error and commit that work.
func lostJoin(t *testing.T, b *bench) {
	err := b.asOwner(t, nil, func(ctx context.Context, join joinFunc) {
		require.NoError(t, b.effect(ctx, "owner"))
		require.NoError(t, b.createSavepoint(ctx))

		require.ErrorIs(t, join(func(ctx context.Context) error {
			require.NoError(t, b.effect(ctx, "joined"))
			require.NoError(t, b.loseSavepoint(ctx))
			return errPlanned
		}), uow.ErrRollbackOnly)
	})

	require.ErrorIs(t, err, uow.ErrEnded)
	b.requireEffects(t)
}

func joinRefuses(t *testing.T, b *bench) {
	for _, foreign := range []any{nil, 42, "BEGIN", struct{}{}} {
		require.Error(t, b.work.Join(t.Context(), foreign, func(context.Context) error {
			t.Error("there is nothing to join")
			return nil
		}))
	}
}

// A unit of work never uses the transaction of another database.
func twoDatabases(t *testing.T, a, b *bench) {
	require.NoError(t, a.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := b.work.Conn(ctx)
		require.ErrorIs(t, err, uow.ErrNoTransaction)
		require.ErrorContains(t, err, "another unit of work")
		require.ErrorIs(t, backend.Of(b.work).AfterEnd(ctx, func(bool) {}), uow.ErrNoTransaction)

		require.NoError(t, a.effect(ctx, "a"))
		require.ErrorIs(t, b.work.Do(ctx, func(ctx context.Context) error {
			require.NoError(t, b.effect(ctx, "b undone"))
			require.NoError(t, a.effect(ctx, "a inside b"))
			return errPlanned
		}), errPlanned)

		require.NoError(t, b.work.Do(ctx, func(ctx context.Context) error {
			require.NoError(t, b.effect(ctx, "b"))
			require.ErrorIs(t, a.work.Do(ctx, a.writeEffect("a nested, undone", errPlanned)), errPlanned)
			require.NoError(t, a.work.Do(ctx, func(ctx context.Context) error {
				_, err := b.work.Conn(ctx)
				return err // a nested Do on one database does not hide the other's transaction
			}))
			return nil
		}))

		require.ErrorIs(t, b.work.Do(ctx, func(ctx context.Context) error {
			conn, err := b.work.Conn(ctx)
			require.NoError(t, err)
			require.NoError(t, conn.Rollback(ctx))
			return uowapi.Confirm(ctx, func(ctx context.Context) (bool, error) {
				_, err := a.work.Conn(ctx)
				require.ErrorIs(t, err, uow.ErrNoTransaction, "the question is outside of every transaction")
				return false, nil
			})
		}), uow.ErrEnded)

		b.requireEffects(t, "b") // committed independently of a's transaction
		return nil
	}))

	a.requireEffects(t, "a", "a inside b")
	b.requireEffects(t, "b")
}
