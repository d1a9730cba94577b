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
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// purge runs a series of purges of both stores, and returns its changes.
func (d database) purge(t *testing.T, limit int) (changes []string) {
	var before map[string]string
	d.try(t, func(tx transaction) { before = tx.snapshot() })

	in := inboxstore.New(d.work)
	out := outboxstore.New(d.work)
	for more := true; more; {
		n, err := in.Purge(t.Context(), inboxstore.Retention{Processed: 10 * time.Hour, Stored: 20 * time.Hour, Dead: 30 * time.Hour}, limit)
		require.NoError(t, err)
		m, err := out.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: 20 * time.Hour, Dead: 30 * time.Hour, Chunk: limit})
		require.NoError(t, err)
		more = max(n, m) >= int64(limit)
	}

	d.try(t, func(tx transaction) { changes = tx.changes(before) })
	return changes
}

func TestA18_C11_PurgeOfEveryStateAndAge(t *testing.T) {
	rows := []row{{table: failures, queue: "c", id: "oldest", at: -60, failures: 1}}
	want := expand("-failures:oldest")
	queued := []string{"accepted", "leased", "processed", "dead"}
	for table, states := range map[string][]string{dedup: {"a", "l", "p"}, stored: queued, outbox: queued, failures: {"failing"}} {
		for _, state := range states {
			for i, age := range []int{35, 5, 15, 25, 35, 35, 36} { // a chunk ends among rows of the same age
				r := row{table: table, id: fmt.Sprint(table, state, i), state: state, at: -age, until: -age, failures: 1}
				if table != outbox {
					r.queue = "c"
				}

				retention, expires := map[string]int{"p": 10, "processed": 20, "dead": 30, "failing": 30}[state]
				rows = append(rows, r)

				if expires && age > retention {
					want = append(want, "-"+r.String())
				}
			}
		}
	}

	for _, limit := range []int{2, 100} {
		onEachDatabase(t, rows, func(t *testing.T, d database) {
			n, err := inboxstore.New(d.work).Purge(t.Context(), inboxstore.Retention{Processed: 50 * time.Hour}, limit)
			require.NoError(t, err)
			require.Zero(t, n, "failure counts are kept as long as dead messages")
			requireSame(t, want, d.purge(t, limit), limit)
		})
	}
}

// Each expired deduplication record shares its ID or key with a recent stored row. If that row could run again, the purge
// must delete it too, or retain the record.
func TestA18_PurgeLeavesNoCopyThatWouldRunAgain(t *testing.T) {
	var rows []row
	var records, related []string

	for _, field := range []string{`inner_id\":\"m\"`, `generated_id\":true`} { // copies under another ID
		r := row{table: stored, queue: "c", failures: 1, metadata: `{"watermill-inbox-delivered":"{\"broker\":true,\"` + field + `}"}`}
		for _, r.state = range []string{"accepted", "dead"} {
			r.id = fmt.Sprint("copy", len(rows))
			rows = append(rows, r)
		}
	}

	for _, consumer := range []string{"c", "s/x/c"} {
		for _, owner := range []string{"b", "c", "x/c", "s/x/c"} {
			for _, state := range []string{"accepted", "processed", "dead", "retry"} {
				for _, shares := range []string{"id", "key", "key but is handled"} {
					id := fmt.Sprintf("%s, %s of %s, same %s", consumer, state, owner, shares)
					record := row{table: dedup, queue: consumer, id: id, key: id, state: "p", at: -15}

					other := row{table: stored, queue: owner, id: "other " + id, key: id, state: state}
					if state == "retry" {
						other.queue = rowformat.RetryQueue(owner)
						other.state = "accepted"
					}

					unhandled := state == "dead" || state == "retry"
					retained := false
					switch shares {
					case "id":
						other.id = id
						other.key = ""
						record.key = ""
						retained = strings.HasSuffix(consumer, "/"+owner) && state != "processed" // under a former name
						count := row{table: failures, queue: owner, id: id, failures: 1}
						rows = append(rows, count)

						if owner == consumer {
							related = append(related, "-"+count.String())
							if unhandled {
								related = append(related, "-"+other.String())
							}
						}

					case "key":
						retained = unhandled && path.Base(owner) == "c"
						rows = append(rows, row{table: dedup, queue: "unrelated", id: other.id, state: "p"})
					default:
						rows = append(rows, row{table: dedup, queue: owner, id: other.id, state: "p"})
					}

					rows = append(rows, record, other)
					if !retained {
						records = append(records, "-"+record.String())
					}
				}
			}
		}
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		d.try(t, func(tx transaction) {
			for _, statement := range []string{"lifecycle.list_copies", "purge.copies", "purge.copies_indexed"} {
				if d.text(t, statement) != "" {
					requireSame(t, []string{"c:copy1:" + rows[1].metadata, "c:copy3:" + rows[3].metadata}, tx.run(statement, 3), statement)
				}
			}
			before := tx.snapshot()
			tx.run("purge.delete_inbox", 4, micros(-10), 1000, 0)
			requireSame(t, records, tx.changes(before), "the variant without indexes")
		})

		requireSame(t, slices.Concat(records, related), d.purge(t, 50))
	})
}

// The row of a canceled or erased message is stripped instead of deleted while it has a deduplication record.
func TestA18_PurgeStripsOnlyMarkedRows(t *testing.T) {
	var rows []row
	for _, id := range []string{"canceled", "erased", "unmarked", "canceled-earlier", "new-payload", "new-metadata", "forgotten"} {
		rows = append(rows, row{table: stored, queue: "c", id: id, state: "processed", at: -25}, row{table: dedup, queue: "c", id: id, state: "p"})
	}

	rows[len(rows)-1].queue = "b"

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		const mark = "INSERT INTO inbox_stored_marks (seq, %s) SELECT seq, '%s' FROM inbox_stored WHERE message_id IN (%s)"
		d.exec(t, fmt.Sprintf(mark, "canceled_at", d.time(-25), "'canceled', 'forgotten'"))
		d.exec(t, fmt.Sprintf(mark, "canceled_at", d.time(-26), "'canceled-earlier'"))
		d.exec(t, fmt.Sprintf(mark, "erased_at", d.time(-25), "'erased', 'new-payload', 'new-metadata'"))
		d.exec(t, "UPDATE inbox_stored SET payload = 'new' WHERE message_id = 'new-payload'")

		d.exec(t, `UPDATE inbox_stored SET metadata = '{"a":"b"}' WHERE message_id = 'new-metadata'`)
		requireSame(t, expand("~stored:canceled ~stored:erased -stored:unmarked -stored:canceled-earlier -stored:new-payload -stored:new-metadata -stored:forgotten"), d.purge(t, 2))

		d.exec(t, "UPDATE inbox_messages SET recorded_at = '"+d.time(-15)+"' WHERE message_id = 'canceled'")
		requireSame(t, expand("-stored:canceled -dedup:canceled"), d.purge(t, 2))
	})
}

// On MySQL, a large chunk needs several statements.
func TestA18_PurgeDeletesTheDeadCopiesOfALargeChunk(t *testing.T) {
	var rows []row
	var want []string
	for i := range 260 {
		record := row{table: dedup, queue: "c", id: fmt.Sprint(i), state: "p", at: -35}
		dead := row{table: stored, queue: "c", id: record.id, state: "dead", at: -1, failures: 1}
		rows = append(rows, record, dead)
		want = append(want, "-"+record.String(), "-"+dead.String())
	}
	onEachDatabase(t, rows, func(t *testing.T, d database) { requireSame(t, want, d.purge(t, 1000)) })
}
