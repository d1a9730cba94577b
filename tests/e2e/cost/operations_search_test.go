package cost_test

import (
	"context"
	"math"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
)

// searchOperations are the steps of a search by payload. Package search_test checks whole requests.
var searchOperations = []operation{
	{"inbox: search", searchPages("inbox", "inbox_stored")},
	{"outbox: search", searchPages("outbox", "outbox_messages")},
}

// searchPages reads both ends of a table, so that a scan in either direction cannot end early.
func searchPages(box optional.Box, table string) func(context.Context, *fixture) {
	return func(ctx context.Context, f *fixture) {
		var first int64
		check(f.db.QueryRow("SELECT coalesce(min(seq), 0) FROM " + table).Scan(&first))
		for _, before := range []int64{math.MaxInt64, first + page} {
			f.statement(ctx, "search.sql "+string(box)+"_newest", before, page)
		}
		f.statement(ctx, "search.sql clock")
		last := f.lastSeq(table)
		for m, err := range search.NewReader(f.work, box).Messages(ctx, []int64{last, last + 1, first}) {
			check(err)
			equal(m.Seq > 0 && m.Seq <= last, m.MessageID != "")
		}
	}
}
