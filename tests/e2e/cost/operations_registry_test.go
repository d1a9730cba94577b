//go:build extended

package cost_test

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// registryOperations are those of a router that registers its consumers, and purges only their dead messages.
var registryOperations = []operation{
	{"register consumers", func(ctx context.Context, f *fixture) { // the table has about one row per handler
		table := registry.NewTable(f.work)
		router := registry.NewRouter("example.com/shop", "")
		own := []registry.Registration{router.Registration(subject.consumer, subject.topic, day)}
		own[0].Details = registry.NewDetails(subject.consumer, false, nil, nil)
		indefinite := router.Registration(subject.consumer, "former topic", -1)
		indefinite.Details = own[0].Details

		equal(true, must(table.Snapshot(ctx)).HasInboxRows[subject.consumer])
		check(table.Start(ctx, registry.Startup{Router: router, Own: own}, func([]registry.Registration) bool { return true }))
		equal(day, must(table.Longest(ctx)).Retention)
		check(table.Renew(ctx, append(own, indefinite)))
		check(table.Renew(ctx, own))
		check(table.Forget(ctx, subject.consumer))
	}},
	{"purge the dead messages of one consumer", func(ctx context.Context, f *fixture) {
		scope := &purge.Scope{Consumers: []string{subject.consumer}}
		keep := inboxstore.Retention{Dead: retention.Dead}
		backend.Set(&keep, scope)

		must(f.in.Purge(ctx, keep, page))
		must(storeapi.InboxOf(f.in).PurgeLag()(ctx, purge.Retention{Dead: retention.Dead, DeadScope: scope}))
	}},
}
