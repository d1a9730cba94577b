package inboxstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// collectMetrics returns the store's metrics in a process that handles the given consumers. Each call uses a new
// observer, because an observer caches its result.
func collectMetrics(ctx context.Context, t require.TestingT, store *inboxstore.Store, consumers ...string) []metricdata.Metrics {
	reader := metric.NewManualReader()
	stop := store.Observe(metric.NewMeterProvider(metric.WithReader(reader)), func() []string { return consumers })
	defer stop()

	var all metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(ctx, &all))
	require.NotEmpty(t, all.ScopeMetrics)
	return all.ScopeMetrics[0].Metrics
}

// The gauges include renamed consumers and those that no process handles. The runbook relies on this,
// because no other alert covers their messages.
func TestObserveShowsConsumersThatNobodyHandles(t *testing.T) {
	db := openMigrated(t)
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: "old name", Message: message.NewMessage("m", nil),
	})
	require.NoError(t, err)

	accepted := map[string]int64{}
	for _, m := range collectMetrics(t.Context(), t, store, "new name") {
		if gauge, ok := m.Data.(metricdata.Gauge[int64]); ok {
			for _, point := range gauge.DataPoints {
				if state, _ := point.Attributes.Value("state"); state.AsString() == "accepted" {
					consumer, _ := point.Attributes.Value("consumer")
					accepted[consumer.AsString()] = point.Value
				}
			}
		}
	}

	require.Equal(t, map[string]int64{"old name": 1, "new name": 0}, accepted)
}

// C12: the age of stored messages includes an overdue retry, so that the alert fires when no consumer runs.
// A scheduled retry has no age.
func TestC12_OldestAgeIncludesOverdueRetries(t *testing.T) {
	store := inboxstore.New(testdb.New(t).Work)

	for consumer, delay := range map[string]time.Duration{"overdue": time.Millisecond, "scheduled": time.Hour} {
		failed := delivery.Postponed{
			Key:   inbox.Key{Consumer: consumer, MessageID: "m"},
			UUID:  "m",
			Topic: "orders",
			Error: "unavailable",
		}
		_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), failed, func(int) time.Duration { return delay })
		require.NoError(t, err)
	}

	require.EventuallyWithT(t, func(c *assert.CollectT) {
		hasAge := map[string]bool{}
		for _, m := range collectMetrics(t.Context(), c, store, "overdue", "scheduled") {
			if gauge, ok := m.Data.(metricdata.Gauge[float64]); ok {
				for _, point := range gauge.DataPoints {
					consumer, _ := point.Attributes.Value("consumer")
					hasAge[consumer.AsString()] = point.Value > 0
				}
			}
		}

		assert.Equal(c, map[string]bool{"overdue": true, "scheduled": false}, hasAge)
	}, 30*time.Second, 5*time.Millisecond)
}
