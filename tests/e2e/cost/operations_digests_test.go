//go:build extended

package cost_test

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

var digestOperations = []operation{
	{"inbox: read and change digests", func(ctx context.Context, f *fixture) {
		const noRow = -1
		f.statement(ctx, "state.sql list_inbox_displaced", "[1, 2]")
		f.statement(ctx, "inbox_record.sql read_content_without_digest", 1)
		f.statement(ctx, "inbox_record.sql set_digest", noRow, 1)
		f.statement(ctx, "inbox_retention.sql lock_idle", "[1, 2]")
		f.statement(ctx, "inbox_retention.sql scan_dead", 0, 0, page)
		f.statement(ctx, "inbox_retention.sql scan_retries", retryQueue(subject.consumer), "", page)
		f.statement(ctx, "inbox_erase.sql list_inbox_consumers")
		f.statement(ctx, "inbox_erase.sql erase_digests", fmt.Sprintf(`[{"consumer": %q, "id": %q}]`, subject.consumer, f.id()))
	}},
	{"inbox: erase a page", func(ctx context.Context, f *fixture) {
		// An ID that several consumers have makes a page, without the scans of an erasure by tenant.
		retrying := f.key()
		f.postponeUnconfirmed(ctx, retrying, "")

		accepted := f.accepted()
		accepted.Consumer = idle.consumer
		accepted.Message.UUID = retrying.MessageID
		must(f.in.AcceptOwn(ctx, accepted))

		equal(2, must(f.in.Erase(ctx, inbox.Erasure{MessageID: retrying.MessageID})).Canceled)
	}},
}
