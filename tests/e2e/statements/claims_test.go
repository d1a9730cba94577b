package statements

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

const (
	wasAccepted = `{"watermill-inbox-delivered":"{\"accepted\":true}"}`
	viaBroker   = `{"watermill-inbox-delivered":"{\"broker\":true,\"accepted\":true}"}`
)

var (
	claimVariants = []string{"claim_bounded", "claim_bounded_indexed", "claim_marked", "claim_due_keys"}
	fileOf        = map[string]string{stored: "stored.", outbox: "outbox."}
)

// pairs returns rows of every kind without an ordering key, and an ordering key for every pair of kinds.
func pairs(table string, queues ...string) (rows []row) {
	var kinds []row
	for _, queue := range queues {
		for i, r := range []row{
			{state: "accepted", at: -3}, {state: "leased", at: -1, attempt: 1, until: -1}, {state: "leased", at: -1, attempt: 1, until: 1},
			{state: "accepted", at: -2}, {state: "accepted", at: -1, attempt: 1, failures: 1},
			{state: "accepted", at: 1}, {state: "accepted", at: 1, attempt: 1, failures: 1}, {state: "dead", at: -3},
		} {
			r.table = table
			r.queue = queue
			r.topic = "x"
			if (queue != "b" || i < 2) && (queue != retries || !r.finished()) {
				kinds = append(kinds, r)
			}
		}
	}

	add := func(r row, order, tenant string) {
		r.id = fmt.Sprint("m", len(rows))
		r.order = order
		r.tenant = tenant
		rows = append(rows, r)
	}

	for i, first := range kinds {
		add(first, "", fmt.Sprintf("t%02d", i/2))
		for j, second := range kinds {
			add(first, fmt.Sprintf("k%02d-%02d", i, j), fmt.Sprintf("t%02d", i))
			add(second, fmt.Sprintf("k%02d-%02d", i, j), fmt.Sprintf("t%02d", i+j%2))
		}
	}

	return rows
}

// head returns the first unfinished row of an ordering key in a queue.
func head(rows []row, queue, order string) (row, bool) {
	for i := range rows {
		if r := &rows[i]; r.order == order && r.queue == queue && !r.finished() {
			return *r, true
		}
	}
	return row{}, false
}

// yields reports whether r must wait for its consumer's other queue. The older row goes first, but an accepted message
// that was scheduled after the retry goes second, and a running retry stays first.
func yields(rows []row, r row) bool {
	retryGoesFirst := func(accepted, retry row) bool {
		return retry.seq < accepted.seq || retry.leased() || (accepted.attempt == 0 && accepted.at > retry.at)
	}
	if r.queue == retries {
		accepted, found := head(rows, "c", r.order)
		return found && !retryGoesFirst(accepted, r)
	}

	retry, found := head(rows, retries, r.order)
	return found && retryGoesFirst(r, retry)
}

type claim struct {
	queue, topic string
	perKey       int
}

// leases returns the IDs of the rows that the claim must lease.
func (c claim) leases(rows []row) (ids []string) {
	taken := map[string]int{}
	handled := map[string]bool{}
	for _, r := range where(rows, func(r row) bool { return r.table == dedup && r.queue == "c" && !r.leased() }) {
		handled[r.id] = true
	}

	for _, r := range where(rows, func(r row) bool { return r.table != dedup && r.queue == c.queue && !r.finished() }) {
		redundant := r.queue == retries && handled[r.id] && r.attempt <= r.failures
		free := r.until < 0 || (!r.leased() && (r.at < 0 || redundant))
		selected := c.topic == "" || r.topic == c.topic || r.topic == "" || r.metadata == wasAccepted
		if free && selected && (r.order == "" || (taken[r.order] < c.perKey && !yields(rows, r))) {
			ids = append(ids, r.id)
			taken[r.order]++
		} else {
			taken[r.order] = c.perKey
		}
	}

	return ids
}

// arguments returns the arguments of a claim statement, and the number of its result columns.
func (c claim) arguments(d database, table string, limit, keys int) (args []any, columns int) {
	args = []any{"owner", "new", time.Hour.Microseconds(), limit, c.perKey, "", keys, int64(-1 << 56), true, 1 << 20}
	columns = 16
	if table == stored {
		args = append(args, c.queue, c.topic)
		columns = columns + 1
	}

	if d.Engine == "postgres" {
		args = append(args, -1)
		columns = columns + 1
	}

	return args, columns
}

// check runs every variant of the claim statement. The limit is tight, so that blocked rows must not count against it.
func (c claim) check(t *testing.T, d database, rows []row) {
	table, want := rows[0].table, c.leases(rows)
	for _, name := range claimVariants {
		text := d.text(t, fileOf[table]+name)
		keys := 1000
		if text == "" {
			continue
		} else if c.perKey > 1 && name != "claim_due_keys" {
			keys = 25 // several pages
		}

		args, columns := c.arguments(d, table, len(want)+2, keys)
		t.Run(fmt.Sprint(name, c), func(t *testing.T) {
			d.try(t, func(tx transaction) {
				_, err := sqlrun.New(d.work).UseIndexes(tx.ctx)
				require.NoError(t, err)

				var returned []string
				for more := true; more; {
					stop := ""
					for _, r := range tx.query(text, columns, args...) {
						stop = r[0]
						if r[3] != "" {
							returned = append(returned, r[3])
							expired := slices.ContainsFunc(rows, func(o row) bool { return o.id == r[3] && o.until < 0 })
							require.True(t, table == outbox || expired == (r[16] == "2"), "lease_expired of %s", r[3])
						}
					}

					require.True(t, stop == "" || stop > args[5].(string), "the scan must advance")
					args[5] = stop
					more = stop != "" && keys < 1000
				}

				requireSame(t, want, returned)
				requireSame(t, want, slices.Concat(tx.query("SELECT message_id FROM "+table+" WHERE receipt = 'new'", 1)...))
			})
		})
	}
}

func TestC3_C7_ClaimOfEveryPairInOneQueue(t *testing.T) {
	for _, rows := range [][]row{pairs(outbox, ""), pairs(stored, "c", "b")} {
		onEachDatabase(t, rows, func(t *testing.T, d database) {
			claim{rows[0].queue, "", 1}.check(t, d, rows)
			claim{rows[0].queue, "", 2}.check(t, d, rows)
			if d.Engine == "sqlite" { // another program may write times as text
				d.exec(t, "UPDATE "+rows[0].table+" SET due_at = datetime(due_at / 1000000, 'unixepoch')")
				claim{rows[0].queue, "", 1}.check(t, d, rows)
			}
		})
	}
}

// PostgreSQL has a shortcut for a single row. It must lease the only claimable row, or else ask for a full claim.
func TestC7_SingleClaimOfEveryPair(t *testing.T) {
	d := borrow(t, "postgres")

	// Only a full claim searches for the expired leases of rows without a key.
	all := where(pairs(outbox, ""), func(r row) bool { return r.order != "" || r.until >= 0 })
	for i := range len(all) - 1 {
		rows := all[i : i+2]
		rows[0].seq = 1
		rows[1].seq = 2
		d.exec(t, "DELETE FROM outbox_messages")
		d.insert(t, rows)

		d.try(t, func(tx transaction) {
			want := claim{perKey: 2}.leases(rows)
			got := tx.query(d.text(t, "outbox.claim_marked_one"), 17, "owner", "new", 1, int64(-1<<56), 1)[0]
			if got[0] == "+" && len(want) != 1 {
				want = nil
			}
			requireSame(t, want, strings.Fields(got[3]), rows)
		})
	}
}

func TestB13_C7_LockedRowBlocksItsKey(t *testing.T) {
	for _, r := range []row{{table: outbox}, {table: stored, queue: "c"}} {
		var rows []row
		for _, r.id = range []string{"first", "locked", "last"} {
			r.state = "accepted"
			r.order = "k"
			r.at = -1
			rows = append(rows, r)
		}

		onEachDatabase(t, rows, func(t *testing.T, d database) {
			if d.Engine == "sqlite" { // it has no row locks
				return
			}
			d.LimitConnections(2)
			d.try(t, func(tx transaction) {
				tx.query(fmt.Sprint("SELECT 1 FROM ", r.table, " WHERE seq = ", rows[1].seq, " FOR UPDATE"), 1)
				claim{r.queue, "", 3}.check(t, d, rows[:1])
			})
		})
	}
}

func TestB13_ClaimOfEveryPairAcrossQueues(t *testing.T) {
	rows := pairs(stored, "b", "c", retries)
	for i, r := range []row{{}, {topic: "y"}, {topic: "y", metadata: wasAccepted}, {topic: "y", metadata: viaBroker}} {
		r.table = stored
		r.queue = retries
		r.id = fmt.Sprint("topic", i)
		r.state = "accepted"
		r.at = -1
		rows = append(rows, r)
	}

	// A message in its backoff has a deduplication record, and blocks a due message.
	for i, c := range []struct {
		queue, consumer, state string
		attempt                int
	}{{retries, "c", "p", 1}, {retries, "c", "a", 1}, {retries, "c", "l", 1}, {retries, "b", "p", 1}, {retries, "c", "p", 2}, {"c", "c", "a", 1}} {
		id := fmt.Sprint("copy", i)
		rows = append(rows, row{table: dedup, queue: c.consumer, id: id, state: c.state},
			row{table: stored, queue: c.queue, id: id, order: id, state: "accepted", at: 1, attempt: c.attempt, failures: 1},
			row{table: stored, queue: "c", id: "after " + id, order: id, state: "accepted", at: -1})
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		for _, c := range []claim{{"c", "", 1}, {"c", "", 2}, {retries, "", 1}, {retries, "x", 2}} {
			c.check(t, d, rows)
		}
	})
}

// A broker's message waits for the first unfinished row of its key, unless that is a scheduled accepted message.
func TestB13_LookupsFindTheRowsOfAKey(t *testing.T) {
	rows := where(pairs(stored, "b", "c", retries), func(r row) bool { return strings.HasSuffix(r.order, "-00") || strings.HasSuffix(r.order, "-10") })
	onEachDatabase(t, rows, func(t *testing.T, d database) {
		d.try(t, func(tx transaction) {
			var keys, ids, found, summary []string
			for i, r := range rows {
				retry, hasRetry := head(rows, retries, r.order)
				first, hasAccepted := head(rows, "c", r.order)
				if !hasAccepted || (first.attempt == 0 && first.at > 0) || (hasRetry && retry.seq < first.seq) {
					first = retry
				}

				require.Equal(t, []string{first.id + ":0"}, tx.run("retry.topic_head", 2, retries, r.order, "x", "topic"), r.order)
				keys = append(keys, r.order)
				ids = append(ids, r.id)

				if hasRetry || hasAccepted {
					found = append(found, fmt.Sprint(i+1, ":0"))
					summary = append(summary, "1:"+r.order)
				}
				if r.queue != "b" {
					found = append(found, fmt.Sprint("0:", i+1))
					summary = append(summary, "2:"+r.id)
				}
			}

			for topicKey, merged := range map[string]string{"a": ":0", "k10-10": ":1"} {
				require.Equal(t, []string{merged}, tx.run("retry.topic_head", 2, retries, "unused", "x", topicKey))
			}

			require.Equal(t, distinct(found), distinct(tx.run("retry.find_stored", 2, retries, "c", sqlrun.JSON(keys), sqlrun.JSON(ids))))
			require.Equal(t, distinct(summary), distinct(tx.run("retry.summarize_stored", 2, retries, "c")))
		})
	})
}

// The lookup deletes processed retries, but must not keep trying to delete an accepted row.
func TestB13_LookupEndsAtARowThatItCannotDelete(t *testing.T) {
	rows := []row{{table: dedup, queue: "c", id: "m", state: "p"}, {table: stored, queue: "c", id: "m", state: "accepted", order: "k", at: -1}}
	onEachDatabase(t, rows, func(t *testing.T, d database) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		kept, _, err := inboxstore.New(d.work).Behind(ctx, inbox.Postponed{Key: inbox.Key{Consumer: "c", MessageID: "next"}, OrderingKey: "k"})
		require.NoError(t, err)
		require.True(t, kept)
	})
}

func distinct[T cmp.Ordered](list []T) []T { return slices.Compact(slices.Sorted(slices.Values(list))) }
