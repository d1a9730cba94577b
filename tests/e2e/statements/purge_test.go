//go:build extended

package statements

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// retentionHours has the retention of each state that expires. "failing" stands for a failure count.
var retentionHours = map[string]int{recordProcessed: 10, "processed": 20, "canceled": 20, "dead": 30, "failing": 30}

// chunkSize is the maximum number of rows that one call of Purge deletes.
type chunkSize int

// purge runs a series of purges of both stores, and returns its changes.
func (d database) purge(t *testing.T, size chunkSize) (changes []string) {
	before := d.committed(t)

	limit := int(size)
	retention := inboxstore.Retention{Processed: 10 * time.Hour, Stored: 20 * time.Hour, Dead: 30 * time.Hour}
	policy := outboxstore.PurgePolicy{Forwarded: 20 * time.Hour, Dead: 30 * time.Hour, Chunk: limit}
	in := inboxstore.New(d.work)
	out := outboxstore.New(d.work)

	for more := true; more; {
		fromInbox, err := in.Purge(t.Context(), retention, limit)
		require.NoError(t, err)
		fromOutbox, err := out.Purge(t.Context(), policy)
		require.NoError(t, err)

		more = max(fromInbox, fromOutbox) >= int64(limit)
	}

	d.try(t, func(tx transaction) { changes = tx.changes(before) })
	return changes
}

func TestA18_C11_PurgeOfEveryStateAndAge(t *testing.T) {
	queued := []string{"accepted", "leased", "processed", "canceled", "dead"}
	statesByTable := map[string][]string{
		dedup:    {recordAccepted, recordLeased, recordProcessed},
		stored:   queued,
		outbox:   queued,
		failures: {"failing"},
	}
	ages := []int{35, 5, 15, 25, 35, 35, 36} // in hours; a chunk ends among rows of the same age

	rows := []row{{table: failures, queue: "c", id: "oldest", at: -60, failures: 1}}
	want := expand("-failures:oldest")
	for table, states := range statesByTable {
		for _, state := range states {
			for i, age := range ages {
				r := row{table: table, id: fmt.Sprint(table, state, i), state: state, at: -age, until: -age, failures: 1}
				if table != outbox {
					r.queue = "c"
				}
				rows = append(rows, r)

				if retention, expires := retentionHours[state]; expires && age > retention {
					want = append(want, "-"+r.String())
				}
			}
		}
	}

	for _, size := range []chunkSize{2, 100} {
		onEachDatabase(t, rows, func(t *testing.T, d database) {
			keepsDeadMessages := inboxstore.Retention{Processed: 50 * time.Hour}
			deleted, err := inboxstore.New(d.work).Purge(t.Context(), keepsDeadMessages, int(size))
			require.NoError(t, err)
			require.Zero(t, deleted, "failure counts are kept as long as dead messages")

			requireSame(t, want, d.purge(t, size), size)
		})
	}
}

// copiesUnderAnotherID returns stored rows that may hold a message with another ID. Rows 1 and 3 are dead.
func copiesUnderAnotherID() (rows []row) {
	for _, field := range []string{`inner_id\":\"m\"`, `generated_id\":true`} {
		metadata := `{"watermill-inbox-delivered":"{\"broker\":true,\"` + field + `}"}`
		for _, state := range []string{"accepted", "dead"} {
			id := fmt.Sprint("copy", len(rows))
			rows = append(rows, row{table: stored, queue: "c", id: id, state: state, failures: 1, metadata: metadata})
		}
	}
	return rows
}

// An overlap is an expired deduplication record, and a recent stored row that shares its ID or key.
type overlap struct {
	consumer string // of the record
	owner    string // the consumer of the stored row
	state    string // of the stored row, or "retry"
	shares   string
}

// A purgePlan has rows, and the changes that a purge must make to them.
type purgePlan struct {
	rows           []row
	deletedRecords []string
	deletedRelated []string // the failure counts and stored rows that are deleted with their record
}

func (p *purgePlan) add(o overlap) {
	id := fmt.Sprintf("%s, %s of %s, same %s", o.consumer, o.state, o.owner, o.shares)
	record := row{table: dedup, queue: o.consumer, id: id, key: id, state: recordProcessed, at: -15}

	other := row{table: stored, queue: o.owner, id: "other " + id, key: id, state: o.state}
	if o.state == "retry" {
		other.queue = rowformat.RetryQueue(o.owner)
		other.state = "accepted"
	}

	unhandled := o.state == "dead" || o.state == "retry"
	retained := false
	switch o.shares {
	case "id":
		other.id = id
		other.key = ""
		record.key = ""
		count := row{table: failures, queue: o.owner, id: id, failures: 1}
		p.rows = append(p.rows, count)

		hasFormerName := strings.HasSuffix(o.consumer, "/"+o.owner)
		retained = hasFormerName && !slices.Contains([]string{"processed", "canceled"}, o.state)

		if o.owner == o.consumer {
			p.deletedRelated = append(p.deletedRelated, "-"+count.String())
			if unhandled {
				p.deletedRelated = append(p.deletedRelated, "-"+other.String())
			}
		}

	case "key":
		retained = unhandled && path.Base(o.owner) == "c"
		p.rows = append(p.rows, row{table: dedup, queue: "unrelated", id: other.id, state: recordProcessed})

	case "key but is handled":
		p.rows = append(p.rows, row{table: dedup, queue: o.owner, id: other.id, state: recordProcessed})
	}

	p.rows = append(p.rows, record, other)
	if !retained {
		p.deletedRecords = append(p.deletedRecords, "-"+record.String())
	}
}

// Each expired deduplication record shares its ID or key with a recent stored row. If that row could run again, the
// purge must delete it too, or retain the record.
func TestA18_PurgeLeavesNoCopyThatWouldRunAgain(t *testing.T) {
	copies := copiesUnderAnotherID()
	plan := purgePlan{rows: slices.Clone(copies)}
	for _, consumer := range []string{"c", "s/x/c"} {
		for _, owner := range []string{"b", "c", "x/c", "s/x/c"} {
			for _, state := range []string{"accepted", "processed", "canceled", "dead", "retry"} {
				for _, shares := range []string{"id", "key", "key but is handled"} {
					plan.add(overlap{consumer: consumer, owner: owner, state: state, shares: shares})
				}
			}
		}
	}

	onEachDatabase(t, plan.rows, func(t *testing.T, d database) {
		d.subtest(t, "dead copies under another ID", func(tx transaction) {
			want := []string{"c:copy1:" + copies[1].metadata, "c:copy3:" + copies[3].metadata}
			requireSame(tx.t, want, tx.run("inbox_retention.list_rows_with_other_id", args{}))
		})

		d.subtest(t, "deduplication records", func(tx transaction) {
			before := tx.snapshot()

			tx.run("inbox_retention.purge_inbox_rows", args{"cutoff": micros(-10), "limit": 1000, "cursor": 0})

			requireSame(tx.t, plan.deletedRecords, tx.changes(before))
		})

		// This step is last, because it commits.
		t.Run("whole purge", func(t *testing.T) {
			requireSame(t, slices.Concat(plan.deletedRecords, plan.deletedRelated), d.purge(t, chunkSize(50)))
		})
	})
}

// The row of a canceled or erased message is stripped instead of deleted while it has a deduplication record.
func TestA18_PurgeStripsOnlyCanceledAndErasedRows(t *testing.T) {
	var rows []row
	for id, state := range map[string]string{"canceled": "canceled", "erased": "processed", "handled": "processed"} {
		rows = append(rows,
			row{table: stored, queue: "c", id: id, state: state, at: -25},
			row{table: dedup, queue: "c", id: id, state: recordProcessed},
		)
	}

	// Only another consumer has a record of this message.
	rows = append(rows,
		row{table: stored, queue: "c", id: "forgotten", state: "canceled", at: -25},
		row{table: dedup, queue: "b", id: "forgotten", state: recordProcessed},
	)

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		d.exec(t, "UPDATE inbox_stored SET erased_at = finished_at WHERE message_id = 'erased'")

		want := expand("~stored:canceled ~stored:erased -stored:handled -stored:forgotten")
		requireSame(t, want, d.purge(t, chunkSize(2)))
		require.Empty(t, d.purge(t, chunkSize(2)), "a stripped row remains while it has a record")

		// A stripped row expires with its record.
		d.exec(t, "UPDATE inbox_messages SET recorded_at = '"+d.time(-15)+"' WHERE message_id = 'canceled'")
		requireSame(t, expand("-stored:canceled -dedup:canceled"), d.purge(t, chunkSize(2)))

		// It also expires if another transaction has purged its record without seeing that it was stripped.
		d.exec(t, "DELETE FROM inbox_messages WHERE message_id = 'erased'")
		requireSame(t, expand("-stored:erased"), d.purge(t, chunkSize(1)))
	})
}

// On MySQL, a large chunk needs several statements.
func TestA18_PurgeDeletesTheDeadCopiesOfALargeChunk(t *testing.T) {
	var rows []row
	var want []string
	for i := range 260 {
		record := row{table: dedup, queue: "c", id: fmt.Sprint(i), state: recordProcessed, at: -35}
		dead := row{table: stored, queue: "c", id: record.id, state: "dead", at: -1, failures: 1}
		rows = append(rows, record, dead)
		want = append(want, "-"+record.String(), "-"+dead.String())
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		requireSame(t, want, d.purge(t, chunkSize(1000)))
	})
}
