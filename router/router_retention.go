package router

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// Each router purges the inbox rows of all services that share the tables. This file keeps it from deleting what
// another service still needs.

// inboxRetention returns the retention by which the router purges the inbox. If another registration has a longer
// Retention.Processed than the router, that applies, and it is returned as longer.
func (r *Router) inboxRetention(ctx context.Context) (ages purge.Retention, longer registry.Registration, err error) {
	ages = r.cfg.Retention.purgeAges()
	ages.DeadScope = &purge.Scope{Consumers: r.registry.registeredConsumers()}

	if r.registry.table == nil {
		return ages, registry.Registration{}, nil
	}

	longest, err := r.registry.table.Longest(ctx)
	if err != nil {
		return purge.Retention{}, registry.Registration{}, fmt.Errorf("read the registered retentions: %w", err)
	}
	if !longest.Outlasts(ages.Processed) {
		return ages, registry.Registration{}, nil
	}

	ages.Processed = longest.Retention
	return ages, longest, nil
}

// newInboxPurge returns the function that deletes a chunk of the inbox. It must not be called concurrently.
func (r *Router) newInboxPurge() func(context.Context) (int64, error) {
	var logged time.Duration // the other router's retention that was logged last

	return func(ctx context.Context) (int64, error) {
		ages, longer, err := r.inboxRetention(ctx)
		if err != nil {
			return 0, err
		}

		if longer.Retention != 0 && longer.Retention != logged {
			r.logLongerRetention(longer)
		}
		logged = longer.Retention

		keep := inboxstore.Retention{Processed: ages.Processed, Stored: ages.Stored, Dead: ages.Dead, Failures: ages.Failures}
		backend.Set(&keep, ages.DeadScope)
		return r.cfg.Inbox.Purge(ctx, keep, r.cfg.Retention.Chunk)
	}
}

func (r *Router) logLongerRetention(longer registry.Registration) {
	retention := longer.Retention.String()
	if longer.Retention < 0 {
		retention = "indefinite"
	}

	logLongerRetention.Log(r.logger, watermill.LogFields{
		"consumer":  longer.Consumer,
		"program":   longer.Router.Program,
		"retention": retention,
	})
}

// inboxPurgeLag returns how far the oldest inbox row that the router would delete is past its retention.
func (r *Router) inboxPurgeLag(ctx context.Context) (time.Duration, error) {
	ages, _, err := r.inboxRetention(ctx)
	if err != nil {
		return 0, err
	}
	return r.store.protocol.PurgeLag().WithRetention(ages)(ctx)
}
