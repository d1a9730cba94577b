//go:build extended

package cost_test

import (
	"cmp"
	"context"
	"math"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// searchOperations are the steps of a search by payload. Package search_test checks whole requests.
var searchOperations = []operation{
	{"inbox: search", searchPages("inbox", "inbox_stored")},
	{"outbox: search", searchPages("outbox", "outbox_messages")},
}

// searchPages reads both ends of a table, so that a scan in either direction cannot end early.
func searchPages(box storage.Box, table string) func(context.Context, *fixture) {
	return func(ctx context.Context, f *fixture) {
		var first int64
		check(f.db.QueryRow("SELECT coalesce(min(seq), 0) FROM " + table).Scan(&first))

		for _, before := range []int64{math.MaxInt64, first + page} {
			f.statement(ctx, "search.sql list_"+string(box)+"_newest", before, page)
		}

		f.statement(ctx, "search.sql read_clock")
		last := f.lastSeq(table)
		for m, err := range search.NewReader(f.work, box).Messages(ctx, []int64{last, last + 1, first}) {
			check(err)
			equal(m.Seq > 0 && m.Seq <= last, m.MessageID != "")
		}
	}
}

// C3: a search continues among messages with one finish time, without rereading those before its cursor.
func TestC3_ListSeeksAmongEqualFinishTimes(t *testing.T) {
	for _, d := range []database{postgres, sqlite, mysql} {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			f := newFixture(t, d)
			measure := func(consumer string, rows int) costs {
				f.insertShape(queueShape{tenant: "''", orderingKey: "NULL", due: past, processed: true}, consumer, rows)
				f.exec("UPDATE inbox_stored SET finished_at = " + cmp.Or(map[string]string{postgres.name: "'epoch'"}[d.name], "0"))
				return f.run([]operation{{"inbox: continue a list", func(ctx context.Context, f *fixture) {
					f.statement(ctx, "console.sql list_inbox_finished", "processed", "", "", "", 0, 0, page+1, page)
				}}})
			}

			r := newReport(t, d)
			r.unfinished++ // the general test checks the coverage
			r.compare(t, "no_statistics", measure("few", small), measure("many", large))
		})
	}
}
