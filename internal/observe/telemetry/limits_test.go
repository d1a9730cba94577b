package telemetry

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// observeSlowly observes a depth of pending, with queries that each take delay.
func observeSlowly(t *testing.T, pending, delay *atomic.Int64) (collect func() int64) {
	reader, provider := newReader()
	t.Cleanup(Observe(provider, Outbox, func(ctx context.Context) ([]Depth, error) {
		select {
		case <-time.After(time.Duration(delay.Load())):
		case <-ctx.Done():
		}
		return []Depth{{States: map[string]int64{"pending": pending.Load()}}}, ctx.Err()
	}))

	return func() int64 { return depth(t, reader) }
}

func TestC12_OneSlowQueryDoesNotFreezeTheGauges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pending, delay atomic.Int64
		collect := observeSlowly(t, &pending, &delay)
		require.Zero(t, collect())

		time.Sleep(2 * minCached)
		delay.Store(int64(6 * time.Second)) // as if it waited for a lock
		require.Zero(t, collect())

		time.Sleep(6 * time.Second)

		delay.Store(0)
		pending.Store(50)
		time.Sleep(minCached)
		require.EqualValues(t, 50, collect())
	})
}

func TestC12_SlowQueriesKeepTheGaugesPresentAndRecent(t *testing.T) {
	for _, took := range []time.Duration{3 * time.Second, 15 * time.Second, 90 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var pending, delay atomic.Int64
			delay.Store(int64(took))

			collect := observeSlowly(t, &pending, &delay)
			start := time.Now()
			for collect() < 0 {
				require.Less(t, time.Since(start), 3*time.Minute, "no query has finished")
				time.Sleep(time.Second)
			}

			for range 5 {
				want := pending.Add(1)
				changed := time.Now()

				for got := collect(); got != want; got = collect() {
					require.Equal(t, want-1, got)
					time.Sleep(time.Second)
				}

				require.LessOrEqual(t, time.Since(changed), took+maxCached+3*time.Second)
			}
		})
	}
}

func TestC12_SeriesPerTopicAreLimited(t *testing.T) {
	reader, provider := newReader()
	metrics := NewQueue(provider, Outbox, "topic")

	var topics []string
	for i := range 2 * maxTopics {
		topics = append(topics, strconv.Itoa(i))
	}

	metrics.Claim.Since(t.Context(), time.Now(), "")

	for range 2 {
		for _, topic := range topics {
			metrics.Published.Add(t.Context(), 1, topic)
			metrics.Lag.Since(t.Context(), time.Now(), topic)
		}
	}

	defer ObservePausedTopics(provider, func(context.Context) ([]string, error) { return topics, nil })()

	want := map[string]int64{otherTopics: 2 * maxTopics}
	got := map[string]int64{}

	for _, topic := range topics[:maxTopics] {
		want[topic] = 2
	}

	var all map[string]metricdata.Aggregation
	testutil.Eventually(t, "the gauge of the paused topics", func() bool {
		all = collected(t, reader)
		return all[Outbox+"paused"] != nil
	}, testutil.Showing(func() string { return fmt.Sprint(slices.Sorted(maps.Keys(all))) }))

	for _, point := range all[Outbox+"published"].(metricdata.Sum[int64]).DataPoints {
		topic, _ := point.Attributes.Value("topic")
		got[topic.AsString()] = point.Value
	}

	require.Equal(t, want, got)
	require.Len(t, all[Outbox+"lag"].(metricdata.Histogram[float64]).DataPoints, maxTopics+1)
	require.Len(t, all[Outbox+"paused"].(metricdata.Gauge[int64]).DataPoints, maxTopics+1)
}
