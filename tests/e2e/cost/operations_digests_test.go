package cost_test

import (
	"context"
	"fmt"
)

var digestOperations = []operation{
	{"inbox: read and change digests", func(ctx context.Context, f *fixture) {
		const noRow = -1
		f.statement(ctx, "state.sql inbox_displaced", "[1, 2]")
		f.statement(ctx, "digests.sql content_without_digest", 1)
		f.statement(ctx, "digests.sql set_digest", noRow, 1)
		f.statement(ctx, "digests.sql lock_idle", "[1, 2]")
		f.statement(ctx, "digests.sql scan_dead", 0, 0, page)
		f.statement(ctx, "digests.sql scan_retries", retryQueue(subject.consumer), "", page)
		f.statement(ctx, "inbox_erase.sql inbox_consumers")
		f.statement(ctx, "inbox_erase.sql erase_digests", fmt.Sprintf(`[{"consumer": %q, "id": %q}]`, subject.consumer, f.id()))
	}},
}
