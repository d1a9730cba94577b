package inboxstore_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestF1_GaugeShowsPausedConsumers(t *testing.T) {
	store := inboxstore.New(testdb.New(t).Work)
	for _, name := range []string{"billing", "without-inbox"} {
		_, err := store.Pause(t.Context(), inbox.Pause{Name: name})
		require.NoError(t, err)
	}

	paused := map[string]int64{}
	for _, m := range collectMetrics(t.Context(), t, store, "billing", "shipping") {
		if m.Name == "watermill_inbox.paused" {
			for _, point := range m.Data.(metricdata.Gauge[int64]).DataPoints {
				consumer, _ := point.Attributes.Value("consumer")
				paused[consumer.AsString()] = point.Value
			}
		}
	}

	require.Equal(t, map[string]int64{"billing": 1, "shipping": 0, "without-inbox": 1}, paused)
}
