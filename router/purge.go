package router

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// purgeLoops returns the workers that delete rows past their retention. The inbox and the outbox have
// separate workers, so that a long purge of one does not delay the other.
func (r *Router) purgeLoops() (loops []func(context.Context) error) {
	keep := r.cfg.Retention
	ages := purge.Retention{Processed: keep.Processed, Stored: keep.Stored, Forwarded: keep.Forwarded, Dead: keep.Dead}
	purged := telemetry.NewPurged(r.cfg.MeterProvider)
	shared := purge.Loop{
		Every: keep.Every, Chunk: keep.Chunk, Pace: purge.NewPace(r.cfg.UnitOfWork), Provider: r.cfg.MeterProvider,
		Failed: func(err error) { logPurgeFailed.Log(r.logger, err, watermill.LogFields{"every": keep.Every.String()}) },
	}
	if store := r.cfg.Inbox; store != nil {
		loop := shared
		loop.Gauge, loop.Purged, loop.Lag = telemetry.InboxPurgeLag, purged.Inbox, purge.Lag(store, ages)
		// A subscriber can enable the inbox even if the router's setting is off.
		loop.Enabled = func() bool { return r.cfg.EnableInbox != Off || len(r.consumerNames()) > 0 }
		loop.Purge = func(ctx context.Context) (int64, error) {
			return store.Purge(ctx, inboxstore.Retention{Processed: keep.Processed, Stored: keep.Stored, Dead: keep.Dead}, keep.Chunk)
		}
		loops = append(loops, loop.Run)
	}
	if store := r.cfg.Outbox; store != nil {
		loop := shared
		loop.Gauge, loop.Purged, loop.Lag = telemetry.OutboxPurgeLag, purged.Outbox, purge.Lag(store, ages)
		loop.Purge = func(ctx context.Context) (int64, error) {
			return store.Purge(ctx, outboxstore.PurgePolicy{Forwarded: keep.Forwarded, Dead: keep.Dead, Chunk: keep.Chunk})
		}
		loops = append(loops, loop.Run)
	}
	return loops
}
