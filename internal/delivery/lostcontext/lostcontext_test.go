package lostcontext_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestGoroutineInUnitOfWork(t *testing.T) {
	work := fake.NewUnitOfWork()
	do := func(t *testing.T, ctx context.Context, fn func(context.Context)) {
		assert.NoError(t, work.Do(ctx, func(ctx context.Context) error {
			fn(ctx)
			return nil
		}))
	}

	// Each case calls check once, in the place that its name describes.
	for name, c := range map[string]struct {
		run  func(t *testing.T, check func())
		want bool
	}{
		"outside a transaction": {want: false, run: func(_ *testing.T, check func()) { check() }},
		"in a callback": {want: true, run: func(t *testing.T, check func()) {
			do(t, t.Context(), func(context.Context) { check() })
		}},
		"in a nested callback of another goroutine": {want: true, run: func(t *testing.T, check func()) {
			do(t, t.Context(), func(ctx context.Context) {
				done := make(chan struct{})
				go func() {
					defer close(done)
					do(t, ctx, func(context.Context) { check() })
				}()
				<-done
			})
		}},
		"in a hook inside another callback": {want: false, run: func(t *testing.T, check func()) {
			assert.NoError(t, fake.NewUnitOfWork().Do(t.Context(), func(outer context.Context) error {
				do(t, outer, func(ctx context.Context) { assert.NoError(t, uow.AfterCommit(ctx, check)) })
				return nil
			}))
		}},
		"in a callback inside a hook": {want: true, run: func(t *testing.T, check func()) {
			hook := func() { do(t, t.Context(), func(context.Context) { check() }) }
			do(t, t.Context(), func(ctx context.Context) { assert.NoError(t, uow.AfterCommit(ctx, hook)) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var results []bool

			c.run(t, func() { results = append(results, lostcontext.GoroutineInUnitOfWork()) })

			require.Equal(t, []bool{c.want}, results)
		})
	}
}
