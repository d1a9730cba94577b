package storetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func commits(t *testing.T, b *bench) {
	require.NoError(t, b.work.Do(t.Context(), b.writeEffect("one", nil)))
	require.NoError(t, b.work.Do(t.Context(), b.writeEffect("two", nil)))
	b.requireEffects(t, "one", "two")

	_, err := b.work.Conn(t.Context())
	require.ErrorIs(t, err, uow.ErrNoTransaction)
}

func uncommittedWritesAreInvisible(t *testing.T, b *bench) {
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, b.effect(ctx, "m"))
		b.requireEffects(t)
		return nil
	}))

	b.requireEffects(t, "m")
}

func rollsBackOnError(t *testing.T, b *bench) {
	require.Equal(t, errPlanned, b.work.Do(t.Context(), b.writeEffect("m", errPlanned)),
		"the error is the function's own")
	b.requireEffects(t)
}

func rollsBackOnPanic(t *testing.T, b *bench) {
	for _, value := range []any{"text", errPlanned, 42} {
		require.PanicsWithValue(t, value, func() {
			_ = b.work.Do(t.Context(), func(ctx context.Context) error {
				_ = b.effect(ctx, "m")
				panic(value)
			})
		})
	}

	b.requireEffects(t)
}

// The callback ignores the error of a failed statement. If the database then rolls back the
// transaction, the error from Do must explain why.
func failureLetPass(t *testing.T, b *bench) {
	err := b.work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, b.effect(ctx, "m"))
		require.Error(t, b.exec(ctx, `INSERT INTO storetest_nowhere (name) VALUES ('m')`))
		return nil
	})
	if err == nil { // the database rolled back only the failed statement
		b.requireEffects(t, "m")
		return
	}

	require.ErrorContains(t, err, "a statement failed but the callback returned nil")
	b.requireEffects(t)
}

func rollsBackOnGoexit(t *testing.T, b *bench) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = b.work.Do(t.Context(), func(ctx context.Context) error {
			_ = b.effect(ctx, "m")
			runtime.Goexit()
			return nil
		})
		t.Error("Do returned")
	}()

	testutil.Receive(t, "the goroutine to end", done, patiently)
	b.requireEffects(t)
}

// After cancellation, Do returns the context's error, not an error about an ended transaction.
func rollsBackOnContext(t *testing.T, b *bench) {
	t.Run("canceled during the callback", func(t *testing.T) {
		for _, result := range []error{nil, errPlanned} {
			ctx, cancel := context.WithCancel(t.Context())
			err := b.work.Do(ctx, func(ctx context.Context) error {
				require.NoError(t, b.effect(ctx, "m"))
				cancel()
				<-time.After(moment) // a transaction tied to ctx would be rolled back during this wait
				require.NoError(t, b.effect(context.WithoutCancel(ctx), "m"))
				return result
			})
			require.ErrorIs(t, err, context.Canceled)

			if result != nil {
				require.ErrorIs(t, err, result)
			}

			require.NotErrorIs(t, err, uow.ErrEnded)
		}
	})

	t.Run("canceled before the call", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()

		err := b.work.Do(ctx, func(context.Context) error {
			t.Error("the context had ended before")
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
	})

	t.Run("timed out during the callback", func(t *testing.T) {
		written := false
		for limit := moment; !written; limit *= 4 { // on a slow machine, the timeout may expire before the write
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			err := b.work.Do(ctx, func(ctx context.Context) error {
				if err := b.effect(ctx, "m"); err != nil {
					return err
				}
				written = true
				<-ctx.Done()
				return nil
			})
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
	})

	b.requireEffects(t)
}

// The outcome is definite whenever the context expires. Either the work is committed and Do returns
// nil, or it is rolled back and Do returns the context's error. The outcome may be unknown only if
// the server does not respond to COMMIT for several seconds.
func contextAtAnyMoment(t *testing.T, b *bench) {
	const (
		runs    = 100
		silence = 4 * time.Second // minimum time before Do may report an unknown outcome
	)

	var all sync.WaitGroup
	committed := make([]bool, runs)
	unknown := make([]bool, runs)
	slots := make(chan struct{}, 4)
	for i := range runs {
		slots <- struct{}{}

		all.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(t.Context(), rand.N(4*time.Millisecond))
			defer cancel()

			start := time.Now()

			err := b.work.Do(ctx, func(ctx context.Context) error {
				for range 3 {
					if err := b.work.Do(ctx, func(context.Context) error { return nil }); err != nil {
						return err
					}
				}
				return b.effect(ctx, string(rune('0'+i)))
			})

			committed[i] = err == nil
			if err != nil {
				assert.ErrorIs(t, err, context.DeadlineExceeded)
			}

			unknown[i] = errors.Is(err, uow.ErrOutcomeUnknown)
			if unknown[i] {
				assert.Greater(t, time.Since(start), silence, "%v", err)
			}
		})
	}
	all.Wait()

	want := map[string]int{}
	effects := b.effects(t)
	for i := range runs {
		name := string(rune('0' + i))
		if unknown[i] {
			delete(effects, name)
		} else if committed[i] {
			want[name] = 1
		}
	}

	require.Equal(t, want, effects)
}

// Canceling the context interrupts a running statement, so the rollback does not wait for it to
// finish.
func contextDuringStatement(t *testing.T, b *bench) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var start time.Time
	err := b.work.Do(ctx, func(ctx context.Context) error {
		require.NoError(t, b.effect(ctx, "m"))
		start = time.Now()
		time.AfterFunc(moment, cancel)
		_, err := query[string](ctx, b.work, `SELECT pg_sleep(60)::text`)
		return err
	})

	require.ErrorIs(t, err, context.Canceled)
	require.Less(t, time.Since(start), time.Minute, "the statement went on to its end")
	b.requireEffects(t)
}

func functionEnds(t *testing.T, b *bench) {
	unsure := errors.New("unsure")
	for _, test := range []struct {
		name      string
		commit    bool
		confirm   func(context.Context) (bool, error)
		result    error
		want      []error // nil: no error at all
		committed bool
	}{
		{name: "committed, nobody knows", commit: true, want: []error{uow.ErrEnded}},
		{name: "committed", commit: true, confirm: confirmCommitted, committed: true},
		{
			name:      "committed and failed",
			commit:    true,
			confirm:   confirmCommitted,
			result:    errPlanned,
			want:      []error{errPlanned},
			committed: true,
		},
		{name: "rolled back", confirm: confirmRolledBack, want: []error{uow.ErrEnded}},
		{
			name:    "rolled back and failed",
			confirm: confirmRolledBack,
			result:  errPlanned,
			want:    []error{errPlanned, uow.ErrEnded},
		},
		{
			name:    "no answer",
			commit:  true,
			confirm: func(context.Context) (bool, error) { return true, unsure },
			want:    []error{unsure, uow.ErrEnded},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			var ended []bool
			err := b.work.Do(t.Context(), func(ctx context.Context) error {
				if test.confirm != nil {
					require.NoError(t, uowapi.Confirm(ctx, test.confirm))
				}

				require.NoError(t, backend.Of(b.work).AfterEnd(ctx, func(committed bool) { ended = append(ended, committed) }))
				conn, err := b.work.Conn(ctx)
				require.NoError(t, err)

				if test.commit {
					require.NoError(t, conn.Commit(ctx))
				} else {
					require.NoError(t, conn.Rollback(ctx))
				}

				return test.result
			})

			for _, want := range test.want {
				require.ErrorIs(t, err, want)
			}

			if test.want == nil {
				require.NoError(t, err)
			}

			require.Equal(t, []bool{test.committed}, ended)
		})
	}
}

// confirmCommitted and confirmRolledBack are callbacks for [uowapi.Confirm].
func confirmCommitted(context.Context) (bool, error)  { return true, nil }
func confirmRolledBack(context.Context) (bool, error) { return false, nil }

// The Confirm callback runs outside any transaction, with a context that is not canceled.
func confirmRunsOutsideTransactions(t *testing.T, b *bench) {
	ctx, cancel := context.WithCancel(t.Context())
	asked := false

	err := b.work.Do(ctx, func(ctx context.Context) error {
		conn, err := b.work.Conn(ctx)
		require.NoError(t, err)
		require.NoError(t, conn.Rollback(ctx))
		cancel()

		return uowapi.Confirm(ctx, func(ctx context.Context) (bool, error) {
			asked = true
			require.NoError(t, ctx.Err())
			_, err := b.work.Conn(ctx)
			require.ErrorIs(t, err, uow.ErrNoTransaction)
			return false, b.work.Do(ctx, b.writeEffect("asked", nil))
		})
	})

	require.True(t, asked)
	require.ErrorIs(t, err, uow.ErrEnded)
	b.requireEffects(t, "asked")

	require.ErrorIs(t, uowapi.Confirm(t.Context(), confirmCommitted), uow.ErrNoTransaction)
}

func concurrentUnitsLeakNothing(t *testing.T, b *bench) {
	const units = 40
	var all sync.WaitGroup
	for i := range units {
		all.Go(func() {
			defer func() { _ = recover() }()

			err := b.work.Do(t.Context(), func(ctx context.Context) error {
				require.NoError(t, b.effect(ctx, string(rune('A'+i))))

				switch i % 4 {
				case 1:
					return errPlanned
				case 2:
					panic("planned")
				case 3:
					runtime.Goexit()
				}

				return nil
			})
			assert.Equal(t, i%4 != 0, err != nil)
		})
	}

	all.Wait()
	require.Len(t, b.effects(t), units/4)
}
