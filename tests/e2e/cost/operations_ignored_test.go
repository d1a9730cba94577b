//go:build extended

package cost_test

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

var ignoredOperations = []operation{
	{"inbox: drop ignored messages", func(ctx context.Context, f *fixture) {
		store := storeapi.InboxOf(f.in)
		must(f.in.AcceptOwn(ctx, f.accepted()))

		f.deliver(ctx, 1, func(ctx context.Context, accepted []inbox.Key) {
			keys := []inbox.Key{accepted[0], f.key(), f.key()}

			f.transaction(ctx, func(ctx context.Context) {
				must(inboxtest.Protocol(f.in).TryBeginBatch(ctx, keys))
				equal(false, must(store.ReadHistory(ctx, keys[1])).MustRun)

				const anyHandlerRan = true
				equal(len(keys), len(must(store.DropIgnored(ctx, keys, anyHandlerRan))))
			})
		})
	}},
}
