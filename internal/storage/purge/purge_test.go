package purge

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

var errDown = errors.New("down")

// fake is a kind whose rows have the times 1, 2, 3 and so on. It records the start of each chunk.
type fake struct {
	rows   int64
	err    error
	starts []int64
}

func (f *fake) kind(name string) Kind {
	return Kind{Name: name, Retention: time.Hour, Delete: func(_ context.Context, c *Chunk) (int64, error) {
		f.starts = append(f.starts, c.From.At)
		n := min(f.rows, int64(c.Limit))
		c.Next = (Cursor{At: c.From.At + n})
		if f.err != nil {
			return 0, f.err
		}
		f.rows -= n
		return n, nil
	}}
}

func TestA18_SeriesReturnsToTheStartOnlyAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Series
		long := &fake{rows: 45}
		short := &fake{rows: 3}
		purge := func(want int64) {
			n, err := s.Purge(t.Context(), []Kind{long.kind("long"), short.kind("short")}, 10)
			require.NoError(t, err)
			require.Equal(t, want, n)
		}

		purge(13)
		short.rows++
		purge(10)
		time.Sleep(drainedSkipTime)
		purge(11) // a long series does not starve the other kind
		purge(10)

		purge(5)
		require.Equal(t, []int64{0, 10, 20, 30, 40, 0}, long.starts)
		require.Equal(t, []int64{0, 3, 4, 0}, short.starts)

		long.starts = nil
		long.rows++
		purge(1)
		purge(0)
		require.Equal(t, []int64{0, 0}, long.starts, "a series of one call reads the start once")
	})
}

func TestA18_FailedChunkDoesNotMoveTheCursor(t *testing.T) {
	var s Series
	f := &fake{rows: 30}
	kinds := []Kind{f.kind("f")}
	_, err := s.Purge(t.Context(), kinds, 10)
	require.NoError(t, err)

	f.err = errDown
	_, err = s.Purge(t.Context(), kinds, 10)
	require.ErrorIs(t, err, errDown)
	require.Equal(t, Cursor{At: 10}, s.progressOf("f").next)
}

func TestA18_OnlyASingleWriterDatabaseIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for pace, want := range map[*Pacer]time.Duration{{unlimited: true}: time.Second, NewPacer(nil): 2 * time.Second} {
			began := time.Now()
			pace.Do(t.Context(), func() bool { time.Sleep(time.Second); return true })
			require.Equal(t, want, time.Since(began))
		}
	})
}

func TestA18_LagRisesIfThePurgeDoesNotComplete(t *testing.T) {
	for name, c := range map[string]struct {
		purge func(context.Context) (int64, error)
		want  time.Duration
	}{
		"succeeds":   {func(context.Context) (int64, error) { return 0, nil }, 0},
		"fails":      {func(context.Context) (int64, error) { return 0, errDown }, 49 * time.Minute},
		"hangs":      {func(ctx context.Context) (int64, error) { <-ctx.Done(); return 0, ctx.Err() }, 49 * time.Minute},
		"never ends": {func(context.Context) (int64, error) { time.Sleep(time.Minute); return 10, nil }, 49 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			reader := sdkmetric.NewManualReader()
			provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() {
				done <- Loop{
					Every: 10 * time.Minute, Chunk: 10, Pace: &Pacer{unlimited: true}, Purge: c.purge, OnError: func(error) {},
					Lag: func(context.Context) (time.Duration, error) { return 0, nil }, Provider: provider, Gauge: telemetry.InboxPurgeLag,
					Purged: telemetry.NewPurged(nil).Inbox,
				}.Run(ctx)
			}()

			time.Sleep(time.Hour)
			var all metricdata.ResourceMetrics
			require.NoError(t, reader.Collect(ctx, &all))
			require.InDelta(t, c.want.Seconds(), all.ScopeMetrics[0].Metrics[0].Data.(metricdata.Gauge[float64]).DataPoints[0].Value, 1, name)

			cancel()
			require.NoError(t, <-done)
		})
	}
}
