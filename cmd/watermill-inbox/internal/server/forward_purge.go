package server

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// purgeInterval is the average delay before each purge, including the first.
const purgeInterval = 5 * time.Minute

// purgeLoop periodically deletes outbox messages past their retention, until ctx is canceled.
//
// A service's router runs the same loop. The command needs it for producers that only insert rows, and so have no
// router. The loop also reports the purged rows, and the lag: how long the oldest row has outlived its retention.
func purgeLoop(
	ctx context.Context,
	outbox *outboxstore.Store,
	policy outboxstore.PurgePolicy,
	provider metric.MeterProvider,
	logger watermill.LoggerAdapter,
) {
	// The lag is measured against the same retention that the purge applies. On databases other than PostgreSQL and
	// MySQL, Pace adds a delay between the chunks of deleted rows.
	retention := purge.Retention{Forwarded: policy.Forwarded, Dead: policy.Dead}
	loop := purge.Loop{
		Every:    purgeInterval,
		Chunk:    policy.Chunk,
		Pace:     purge.NewPacer(outbox.UnitOfWork()),
		Purge:    func(ctx context.Context) (int64, error) { return outbox.Purge(ctx, policy) },
		Lag:      storeapi.OutboxOf(outbox).PurgeLag.WithRetention(retention),
		OnError:  func(err error) { logPurgeFailed.Log(logger, err, nil) },
		Provider: provider,
		Gauge:    telemetry.OutboxPurgeLag,
		Purged:   telemetry.NewPurged(provider).Outbox,
	}

	_ = loop.Run(ctx) // Run passes its errors to OnError
}
