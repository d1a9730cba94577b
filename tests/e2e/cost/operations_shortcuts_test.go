//go:build extended

package cost_test

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// shortcutOperations run the statements for a queue without a backlog directly, because a store selects
// them by the clock and by its driver adapter.
var shortcutOperations = []operation{
	{"shortcuts: claim", func(ctx context.Context, f *fixture) {
		out := sqlrun.New(f.work, "outbox.sql")
		stored := sqlrun.New(f.work, "inbox_sqlqueue.sql")
		const anyTime, noMark = -1 << 56, math.MinInt64
		rolledBack(ctx, f, func(ctx context.Context) {
			check(out.Run(ctx, "has_claimable_rows", anyTime, noMark))
			check(stored.Run(ctx, "has_claimable_rows", anyTime, noMark, subject.consumer))
			check(stored.Run(ctx, "has_claimable_rows", anyTime, noMark, idle.consumer))

			if f.name != postgres.name {
				return
			}

			a := f.accepted()
			e := f.envelope()
			a.Consumer = idle.consumer
			e.OrderingKey = f.id()
			must(f.in.Accept(ctx, a))
			mark := must(f.out.Append(ctx, e))[0].Seq
			must(stored.UseIndexesIfSmall(ctx, "use_indexes_to_claim_one"))
			check(stored.Run(ctx, "claim_keyless_one", "test", "token", 1, anyTime, noMark, subject.consumer))
			check(stored.Run(ctx, "claim_keyless_one", "test", "token", 1, anyTime, noMark, idle.consumer))
			check(out.Run(ctx, "use_indexes_to_claim"))
			check(out.Run(ctx, "claim_marked_one", "test", "token", 1, anyTime, noMark))
			check(out.Run(ctx, "claim_marked_one", "test", "token", 1, anyTime, mark))
		})
	}},
	{"shortcuts: complete", completeWith("complete_large", "remove_large")},
	// These may scan a table of up to 10 pages, so inHandlers omits them.
	{"shortcuts: complete in a small table", completeWith("complete_small", "remove_small")},
}

// completeWith runs the statements. Like a store, it changes the label of a statement for large tables
// after a miss; TestC3_CompletionKeepsNoTableScan tests that rule.
func completeWith(statements ...string) func(context.Context, *fixture) {
	return func(ctx context.Context, f *fixture) {
		if f.name != postgres.name {
			return
		}

		out := sqlrun.New(f.work, "outbox.sql")
		for _, statement := range statements {
			rolledBack(ctx, f, func(ctx context.Context) {
				conn := must(backend.Of(f.work).StoreConn(ctx))
				must(conn.Exec(ctx, `INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at, state, lease_token, lease_owner, lease_until)
					VALUES (-1, 'leased', 'leased', '', '{}', now(), 'leased', 'token', 'test', now())`))

				query := out.Text(statement)
				large := strings.HasSuffix(statement, "_large")
				if large {
					query += "\n/* " + f.completionLabel + " */"
				}
				if must(conn.Exec(ctx, query, `[{"seq": -1, "lease_token": "token"}]`)) == 0 && large {
					f.completionLabel = f.id()
				}
			})
		}
	}
}

// rolledBack is like [fixture.transaction], but leaves the tables unchanged.
func rolledBack(ctx context.Context, f *fixture, fn func(ctx context.Context)) {
	undo := errors.New("undo")
	equal(true, errors.Is(f.work.Do(ctx, func(ctx context.Context) error { fn(ctx); return undo }), undo))
}
