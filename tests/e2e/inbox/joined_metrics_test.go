//go:build extended

package inbox_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// A run that is rolled back to its savepoint is not counted, even if the handler returned no error.
func TestJoinedMessagesAreCountedAsHandled(t *testing.T) {
	t.Parallel()

	s := newJoinedSite(t, time.Minute)
	reader := sdkmetric.NewManualReader()
	s.publish(t, 3)

	s.run(t, router.Config{MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))}, func(r *router.Router, joining message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", joining, s.handler(func(ctx context.Context, tx *sql.Tx) error {
			_, _ = tx.ExecContext(ctx, `INSERT INTO no_such_table VALUES (1)`)
			return nil
		}))
	})

	s.awaitOffset(t, 3)
	var collected metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(t.Context(), &collected))

	var handled int64
	for _, scope := range collected.ScopeMetrics {
		for _, m := range scope.Metrics {
			if m.Name == "watermill_inbox.handled" {
				for _, point := range m.Data.(metricdata.Sum[int64]).DataPoints {
					handled += point.Value
				}
			}
		}
	}

	require.EqualValues(t, 3, handled)
}
