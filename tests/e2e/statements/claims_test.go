//go:build extended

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
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// The metadata of a retry whose message was accepted.
const (
	wasAccepted = `{"watermill-inbox-delivered":"{\"accepted\":true}"}`
	viaBroker   = `{"watermill-inbox-delivered":"{\"broker\":true,\"accepted\":true}"}`
)

// anyDueTime is the earliest due time of a claim that has no such limit.
const anyDueTime = int64(-1 << 56)

// The positions of some columns in the result of a claim.
const (
	cursorColumn       = 0
	idColumn           = 3
	leaseExpiredColumn = 18 // only in inbox_stored
)

var (
	claimVariants = []string{"claim_bounded", "claim_marked", "claim_due_keys"}
	fileOf        = map[string]string{stored: "inbox_sqlqueue.", outbox: "outbox."}
)

// rowKinds returns a row in each situation that a claim distinguishes, for each queue.
func rowKinds(table string, queues []string) (kinds []row) {
	situations := []row{
		{state: "accepted", at: -3},
		{state: "leased", at: -1, attempt: 1, until: -1},
		{state: "leased", at: -1, attempt: 1, until: 1},
		{state: "accepted", at: -2},
		{state: "accepted", at: -1, attempt: 1, failures: 1},
		{state: "accepted", at: 1},
		{state: "accepted", at: 1, attempt: 1, failures: 1},
		{state: "dead", at: -3},
	}

	for _, queue := range queues {
		for i, r := range situations {
			// The other consumer needs only the two kinds that a wrong claim would lease.
			// A retry queue has no finished rows.
			if (queue == "b" && i >= 2) || (queue == retries && r.finished()) {
				continue
			}

			r.table = table
			r.queue = queue
			r.topic = "x"
			kinds = append(kinds, r)
		}
	}

	return kinds
}

// pairs returns rows of every kind without an ordering key, and an ordering key for every pair of kinds.
func pairs(table string, queues ...string) (rows []row) {
	add := func(r row, orderingKey string, tenant int) {
		r.id = fmt.Sprint("m", len(rows))
		r.orderingKey = orderingKey
		r.tenant = fmt.Sprintf("t%02d", tenant)
		rows = append(rows, r)
	}

	kinds := rowKinds(table, queues)
	for i, first := range kinds {
		add(first, "", i/2)

		for j, second := range kinds {
			orderingKey := fmt.Sprintf("k%02d-%02d", i, j)
			add(first, orderingKey, i)
			add(second, orderingKey, i+j%2) // every other key has two tenants
		}
	}

	return rows
}

// head returns the first unfinished row of an ordering key in a queue.
func head(rows []row, queue, orderingKey string) (row, bool) {
	for i := range rows {
		if r := &rows[i]; r.orderingKey == orderingKey && r.queue == queue && !r.finished() {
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
		accepted, found := head(rows, "c", r.orderingKey)
		return found && !retryGoesFirst(accepted, r)
	}

	retry, found := head(rows, retries, r.orderingKey)
	return found && retryGoesFirst(r, retry)
}

// A claim is a request for rows, and predicts its result. Its fields appear in the names of subtests.
type claim struct {
	queue  string
	topic  string // empty for any
	perKey int    // the maximum number of rows of an ordering key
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
		inOrder := r.orderingKey == "" || (taken[r.orderingKey] < c.perKey && !yields(rows, r))

		if free && selected && inOrder {
			ids = append(ids, r.id)
			taken[r.orderingKey]++
		} else {
			taken[r.orderingKey] = c.perKey // the row blocks the rest of its key
		}
	}

	return ids
}

// claimStatement returns a variant of the claim, whose signature depends on the table and the dialect.
func (d database) claimStatement(t *testing.T, table, variant string) statement {
	s := statement{name: fileOf[table] + variant}
	s.text = d.text(t, s.name)
	s.params = "owner token duration limit perKey afterKey keysPerScan earliestDue reclaimsExpired byteLimit"
	s.columns = 17 // the last is lease_expired in the inbox, and unclassified in the outbox

	if table == stored {
		s.params += " queue topic"
		s.columns += 2 // digest and must_run
	}

	if d.Engine == "postgres" {
		s.params += " mark"
		s.columns++ // the next mark
	}

	return s
}

// claimLimits limits the rows that a claim leases, and the ordering keys that it scans.
type claimLimits struct{ rows, keys int }

// allKeys is more than the number of ordering keys in any test.
const allKeys = 1000

// arguments returns the arguments of [database.claimStatement]. The new leases have the token "new".
func (c claim) arguments(d database, table string, limits claimLimits) args {
	named := args{
		"owner":           "owner",
		"token":           "new",
		"duration":        time.Hour.Microseconds(),
		"limit":           limits.rows,
		"perKey":          c.perKey,
		"afterKey":        "",
		"keysPerScan":     limits.keys,
		"earliestDue":     anyDueTime,
		"reclaimsExpired": true,
		"byteLimit":       1 << 20,
	}

	if table == stored {
		named["queue"] = c.queue
		named["topic"] = c.topic
	}
	if d.Engine == "postgres" {
		named["mark"] = -1
	}

	return named
}

// newlyLeased returns the IDs of the rows that a claim of this transaction has leased.
func (tx transaction) newlyLeased(table string) []string {
	return tx.column("SELECT message_id FROM " + table + " WHERE lease_token = 'new'")
}

// check runs every variant of the claim statement.
func (c claim) check(t *testing.T, d database, rows []row) {
	table := rows[0].table
	want := c.leases(rows)

	for _, variant := range claimVariants {
		s := d.claimStatement(t, table, variant)
		if s.text == "" {
			continue
		}

		// The row limit is tight, so that blocked rows must not count against it.
		limits := claimLimits{rows: len(want) + 2, keys: allKeys}
		if c.perKey > 1 && variant != "claim_due_keys" {
			limits.keys = 25 // several pages
		}

		t.Run(fmt.Sprint(variant, c), func(t *testing.T) {
			d.try(t, func(tx transaction) {
				_, err := sqlrun.New(d.work).UseIndexes(tx.ctx)
				require.NoError(t, err)

				var returned []string
				for _, columns := range tx.claimEveryPage(s, c.arguments(d, table, limits)) {
					id := columns[idColumn]
					returned = append(returned, id)

					if table == stored {
						expired := slices.ContainsFunc(rows, func(r row) bool { return r.id == id && r.until < 0 })
						require.Equal(t, expired, columns[leaseExpiredColumn] == "2", "lease_expired of %s", id)
					}
				}

				requireSame(t, want, returned)
				requireSame(t, want, tx.newlyLeased(table))
			})
		})
	}
}

// claimEveryPage repeats a claim until it has scanned all ordering keys, and returns the leased rows.
func (tx transaction) claimEveryPage(s statement, named args) (leased [][]string) {
	for {
		cursor := ""
		for _, columns := range tx.call(s, named) {
			cursor = columns[cursorColumn]
			if columns[idColumn] != "" {
				leased = append(leased, columns)
			}
		}

		if cursor == "" {
			return leased
		}
		require.Greater(tx.t, cursor, named["afterKey"], "the scan must advance")

		if named["keysPerScan"] == allKeys {
			return leased
		}
		named["afterKey"] = cursor
	}
}

func TestC3_C7_ClaimOfEveryPairInOneQueue(t *testing.T) {
	for _, rows := range [][]row{pairs(outbox, ""), pairs(stored, "c", "b")} {
		table := rows[0].table
		queue := rows[0].queue

		onEachDatabase(t, rows, func(t *testing.T, d database) {
			claim{queue: queue, perKey: 1}.check(t, d, rows)
			claim{queue: queue, perKey: 2}.check(t, d, rows)

			// On SQLite, another program may write times as text.
			if d.Engine == "sqlite" {
				d.exec(t, "UPDATE "+table+" SET due_at = datetime(due_at / 1000000, 'unixepoch')")
				claim{queue: queue, perKey: 1}.check(t, d, rows)
			}
		})
	}
}

// singleClaim holds the arguments of outbox.claim_marked_one.
var singleClaim = args{"owner": "owner", "token": "new", "duration": 1, "earliestDue": anyDueTime, "mark": 1}

// PostgreSQL has a shortcut for a single row. It must lease the only claimable row, or else ask for a full claim.
func TestC7_SingleClaimOfEveryPair(t *testing.T) {
	d := borrow(t, "postgres")
	shortcut := d.statement(t, "outbox.claim_marked_one")

	// Only a full claim searches for the expired leases of rows without a key.
	all := where(pairs(outbox, ""), func(r row) bool { return r.orderingKey != "" || r.until >= 0 })

	for i := range len(all) - 1 {
		rows := all[i : i+2]
		rows[0].seq = 1
		rows[1].seq = 2
		d.exec(t, "DELETE FROM outbox_messages")
		d.insert(t, rows)

		d.try(t, func(tx transaction) {
			got := tx.call(shortcut, singleClaim)[0]

			want := claim{perKey: 2}.leases(rows)
			asksForFullClaim := got[cursorColumn] == "+"
			if asksForFullClaim && len(want) != 1 {
				want = nil
			}
			requireSame(t, want, strings.Fields(got[idColumn]), rows)
		})
	}
}

func TestB13_C7_LockedRowBlocksItsKey(t *testing.T) {
	for _, in := range []row{{table: outbox}, {table: stored, queue: "c"}} {
		var rows []row
		for _, id := range []string{"first", "locked", "last"} {
			rows = append(rows, row{table: in.table, queue: in.queue, id: id, state: "accepted", orderingKey: "k", at: -1})
		}

		onEachDatabase(t, rows, func(t *testing.T, d database) {
			if d.Engine == "sqlite" { // it has no row locks
				return
			}
			d.LimitConnections(2)

			d.try(t, func(tx transaction) {
				tx.column(fmt.Sprintf("SELECT 1 FROM %s WHERE seq = %d FOR UPDATE", in.table, rows[1].seq))

				onlyFirst := rows[:1]
				claim{queue: in.queue, perKey: 3}.check(t, d, onlyFirst)
			})
		})
	}
}

func TestB13_ClaimOfEveryPairAcrossQueues(t *testing.T) {
	rows := slices.Concat(pairs(stored, "b", "c", retries), retriesOfOtherTopics(), copiesInBackoff())

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		claim{queue: "c", perKey: 1}.check(t, d, rows)
		claim{queue: "c", perKey: 2}.check(t, d, rows)
		claim{queue: retries, perKey: 1}.check(t, d, rows)
		claim{queue: retries, topic: "x", perKey: 2}.check(t, d, rows)
	})
}

// retriesOfOtherTopics returns due retries that do not have the topic x.
func retriesOfOtherTopics() []row {
	rows := []row{
		{topic: ""},
		{topic: "y"},
		{topic: "y", metadata: wasAccepted},
		{topic: "y", metadata: viaBroker},
	}

	for i := range rows {
		rows[i].table = stored
		rows[i].queue = retries
		rows[i].id = fmt.Sprint("topic", i)
		rows[i].state = "accepted"
		rows[i].at = -1
	}

	return rows
}

// copiesInBackoff returns messages in their backoff. Each has a deduplication record, and blocks a due message.
func copiesInBackoff() (rows []row) {
	copies := []struct {
		queue                       string
		attempt                     int
		recordConsumer, recordState string
	}{
		{queue: retries, attempt: 1, recordConsumer: "c", recordState: recordProcessed},
		{queue: retries, attempt: 1, recordConsumer: "c", recordState: recordAccepted},
		{queue: retries, attempt: 1, recordConsumer: "c", recordState: recordLeased},
		{queue: retries, attempt: 1, recordConsumer: "b", recordState: recordProcessed},
		{queue: retries, attempt: 2, recordConsumer: "c", recordState: recordProcessed},
		{queue: "c", attempt: 1, recordConsumer: "c", recordState: recordAccepted},
	}

	for i, c := range copies {
		id := fmt.Sprint("copy", i)
		rows = append(rows,
			row{table: dedup, queue: c.recordConsumer, id: id, state: c.recordState},
			row{table: stored, queue: c.queue, id: id, orderingKey: id, state: "accepted", at: 1, attempt: c.attempt, failures: 1},
			row{table: stored, queue: "c", id: "after " + id, orderingKey: id, state: "accepted", at: -1},
		)
	}

	return rows
}

// A broker's message waits for the first unfinished row of its key, unless that is a scheduled accepted message.
func TestB13_LookupsFindTheRowsOfAKey(t *testing.T) {
	rows := where(pairs(stored, "b", "c", retries), func(r row) bool {
		return strings.HasSuffix(r.orderingKey, "-00") || strings.HasSuffix(r.orderingKey, "-10")
	})
	isUnfinished := func(orderingKey string) bool {
		_, hasRetry := head(rows, retries, orderingKey)
		_, hasAccepted := head(rows, "c", orderingKey)
		return hasRetry || hasAccepted
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		d.subtest(t, "first row of each key", func(tx transaction) {
			for _, r := range rows {
				retry, hasRetry := head(rows, retries, r.orderingKey)
				first, hasAccepted := head(rows, "c", r.orderingKey)
				scheduled := first.attempt == 0 && first.at > 0
				if !hasAccepted || scheduled || (hasRetry && retry.seq < first.seq) {
					first = retry
				}

				got := tx.run("inbox_ordering.find_topic_head", args{"queue": retries, "orderingKey": r.orderingKey, "topic": "x", "topicKey": "topic"})
				require.Equal(tx.t, []string{first.id + ":0"}, got, r.orderingKey)
			}
		})

		d.subtest(t, "rows with the key of the topic", func(tx transaction) {
			lookUp := func(topicKey string) []string {
				return tx.run("inbox_ordering.find_topic_head", args{"queue": retries, "orderingKey": "unused", "topic": "x", "topicKey": topicKey})
			}

			require.Equal(tx.t, []string{":0"}, lookUp("a"))
			require.Equal(tx.t, []string{":1"}, lookUp("k10-10"))
		})

		d.subtest(t, "positions of keys and IDs", func(tx transaction) {
			var want []string
			for i, r := range rows {
				if isUnfinished(r.orderingKey) {
					want = append(want, fmt.Sprint(i+1, ":0"))
				}
				if r.queue != "b" {
					want = append(want, fmt.Sprint("0:", i+1))
				}
			}

			got := tx.run("inbox_ordering.find_stored_keys_and_ids", args{
				"queue":        retries,
				"consumer":     "c",
				"orderingKeys": sqlrun.JSON(each(rows, func(r row) string { return r.orderingKey })),
				"ids":          sqlrun.JSON(each(rows, func(r row) string { return r.id })),
			})

			require.Equal(tx.t, distinct(want), distinct(got))
		})

		d.subtest(t, "summary of keys and IDs", func(tx transaction) {
			var want []string
			for _, r := range rows {
				if isUnfinished(r.orderingKey) {
					want = append(want, "1:"+r.orderingKey)
				}
				if r.queue != "b" {
					want = append(want, "2:"+r.id)
				}
			}

			got := tx.run("inbox_ordering.summarize_stored", args{"queue": retries, "consumer": "c"})

			require.Equal(tx.t, distinct(want), distinct(got))
		})
	})
}

// The lookup deletes processed retries, but must not keep trying to delete an accepted row.
func TestB13_LookupEndsAtARowThatItCannotDelete(t *testing.T) {
	rows := []row{
		{table: dedup, queue: "c", id: "m", state: recordProcessed},
		{table: stored, queue: "c", id: "m", state: "accepted", orderingKey: "k", at: -1},
	}
	next := delivery.Postponed{Key: inbox.Key{Consumer: "c", MessageID: "next"}, OrderingKey: "k"}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		kept, _, err := inboxtest.Protocol(inboxstore.New(d.work)).Behind(ctx, next)

		require.NoError(t, err)
		require.True(t, kept)
	})
}

func distinct[T cmp.Ordered](list []T) []T { return slices.Compact(slices.Sorted(slices.Values(list))) }
