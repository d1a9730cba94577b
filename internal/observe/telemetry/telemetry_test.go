package telemetry

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/metric/noop"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// lookTimeout is the timeout of a query that follows a quick one.
const lookTimeout = time.Minute

// collected collects the metrics and returns them by name.
func collected(t *testing.T, reader *sdk.ManualReader) map[string]metricdata.Aggregation {
	var all metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(t.Context(), &all))

	found := map[string]metricdata.Aggregation{}
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			found[m.Name] = m.Data
		}
	}

	return found
}

func newReader() (*sdk.ManualReader, *sdk.MeterProvider) {
	reader := sdk.NewManualReader()
	return reader, sdk.NewMeterProvider(sdk.WithReader(reader))
}

// depth returns the value of the outbox depth gauge, or -1 if it has no value.
func depth(t *testing.T, reader *sdk.ManualReader) int64 {
	gauge, ok := collected(t, reader)["watermill_inbox.outbox.depth"].(metricdata.Gauge[int64])
	if !ok || len(gauge.DataPoints) == 0 {
		return -1
	}
	return gauge.DataPoints[0].Value
}

// Metric collections query the database at most once every few seconds, and stop waiting for it while it is unavailable.
func TestObserveSparesTheDatabaseAndTheCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, provider := newReader()
		var looks, pending atomic.Int64
		var away, hangs atomic.Bool
		stop := Observe(provider, Outbox, func(ctx context.Context) ([]Depth, error) {
			looks.Add(1)
			if hangs.Load() {
				<-ctx.Done()
			}
			if away.Load() {
				return nil, errors.New("away")
			}
			return []Depth{{States: map[string]int64{"pending": pending.Load()}}}, ctx.Err()
		})

		require.Zero(t, looks.Load(), "nobody has asked")
		pending.Store(7)
		require.EqualValues(t, 7, depth(t, reader))

		pending.Store(8)
		require.EqualValues(t, 7, depth(t, reader))
		require.EqualValues(t, 1, looks.Load())

		time.Sleep(2 * minCached) // advances the fake clock
		require.EqualValues(t, 8, depth(t, reader))

		away.Store(true)
		hangs.Store(true)
		time.Sleep(2 * minCached)
		start := time.Now()
		require.EqualValues(t, 8, depth(t, reader), "what was known, while the look is under way")
		require.Equal(t, maxQueryWait, time.Since(start))

		time.Sleep(lookTimeout)
		start = time.Now()

		for range 10 {
			require.EqualValues(t, -1, depth(t, reader))
			time.Sleep(minCached)
		}

		require.Equal(t, 10*minCached, time.Since(start), "no collection waits any more")

		away.Store(false)
		hangs.Store(false)
		time.Sleep(2*lookTimeout + 2*minCached)
		depth(t, reader)

		synctest.Wait()
		require.EqualValues(t, 8, depth(t, reader), "it is back")

		hangs.Store(true)
		time.Sleep(cacheFactor * lookTimeout)
		depth(t, reader)
		stop() // cancels the running query
		require.EqualValues(t, -1, depth(t, reader))
	})
}

// Counters start at 0, so that a rate includes a consumer's first event.
func TestCountersBeginAtZero(t *testing.T) {
	reader, provider := newReader()
	metrics := NewInbox(provider)
	metrics.Announce("billing")
	dead, ok := collected(t, reader)["watermill_inbox.dead"].(metricdata.Sum[int64])
	require.True(t, ok)
	require.Len(t, dead.DataPoints, 1)
	require.Zero(t, dead.DataPoints[0].Value)

	metrics.Dead.Add(t.Context(), 1, "billing")
	require.EqualValues(t, 1, collected(t, reader)["watermill_inbox.dead"].(metricdata.Sum[int64]).DataPoints[0].Value)
}

// Without a provider no clock is read and nothing is allocated.
func TestNothingIsMeasuredForNobody(t *testing.T) {
	metrics := NewInbox(noop.NewMeterProvider())
	require.Zero(t, testing.AllocsPerRun(100, func() {
		start := metrics.Now(context.Background())
		if !metrics.Handler.Since(context.Background(), start, "billing").IsZero() {
			panic("the clock was read")
		}
		metrics.Handled.Add(context.Background(), 1, "billing")
	}))
}
