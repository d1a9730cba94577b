package router

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/purge"
)

// recordActivity records the counts and heartbeats that the console shows, until stop is called.
func (r *Router) recordActivity() (stop func()) {
	var consumers []string
	stopHeartbeats := activity.Reporter{
		Work: r.cfg.UnitOfWork, Logger: r.logger, Name: strings.Trim(r.cfg.Service+"/"+r.cfg.Name, "/"), PurgeLag: r.excessPurgeLag,
		Started: func(ctx context.Context) bool {
			r.awaitStartup(ctx)
			return !r.isClosing()
		},
		Consumers: func() []string {
			if names := r.consumerNames(); !r.isClosing() { // at shutdown, handlers outlive their subscriptions
				consumers = names
			}
			return consumers
		},
	}.Start()
	stopCounts := activity.Start(r.cfg.UnitOfWork, r.logger)
	return func() { stopHeartbeats(); stopCounts() }
}

// excessPurgeLag returns the largest lag of the stores that the router purges. It subtracts
// Retention.Every, because a healthy purge lags by up to one interval.
func (r *Router) excessPurgeLag(ctx context.Context) (time.Duration, error) {
	keep := r.cfg.Retention
	ages := purge.Retention{Processed: keep.Processed, Stored: keep.Stored, Forwarded: keep.Forwarded, Dead: keep.Dead}
	var in, out time.Duration
	var inErr, outErr error
	if r.cfg.Inbox != nil && (r.cfg.EnableInbox != Off || len(r.consumerNames()) > 0) {
		in, inErr = purge.Lag(r.cfg.Inbox, ages)(ctx)
	}
	if r.cfg.Outbox != nil {
		out, outErr = purge.Lag(r.cfg.Outbox, ages)(ctx)
	}
	return max(0, max(in, out)-keep.Every), errors.Join(inErr, outErr)
}
