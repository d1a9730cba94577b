//go:build extended

package statements

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// neighbors returns a message of c in every state. The consumers b and d have the same IDs with swapped idempotency
// keys, and the message "foreign". All messages of b have died and were then processed.
func neighbors() (rows []row) {
	messages := []struct {
		id            string
		dedup, stored string // the state in each table, or "" for no row
		until         int
	}{
		{id: "pending", dedup: recordAccepted, stored: "accepted"},
		{id: "running", dedup: recordAccepted, stored: "leased", until: 1},
		{id: "twin", dedup: recordAccepted, stored: "leased", until: 1},
		{id: "expired", dedup: recordAccepted, stored: "leased", until: -1},
		{id: "done", dedup: recordProcessed, stored: "processed"},
		{id: "dead", stored: "dead"},
		{id: "retry", stored: "accepted"},
		{id: "retrying", stored: "leased", until: 1},
		{id: "held", dedup: recordLeased, until: 1},
		{id: "lapsed", dedup: recordLeased, until: -1},
		{id: "crashed", dedup: recordLeased, until: -1},
		{id: "revived", dedup: recordProcessed, stored: "dead"},
		{id: "foreign", dedup: recordAccepted, stored: "accepted"},
	}

	for _, consumer := range []string{"b", "c", "d"} {
		for i, m := range messages {
			r := row{
				queue: consumer, id: m.id, tenant: "t", key: m.id, orderingKey: m.id, topic: "x",
				failures: 1 + i%2, at: -1, until: m.until,
			}
			if consumer == "b" {
				m.dedup = recordProcessed
				m.stored = "dead"
			}

			if consumer != "c" {
				r.key = messages[(i+1)%len(messages)].id
			} else if m.id == "foreign" {
				continue
			}

			add := func(table, queue, state string) {
				r.table = table
				r.queue = queue
				r.state = state
				if state != "" {
					rows = append(rows, r)
				}
			}

			add(dedup, consumer, m.dedup)
			add(failures, consumer, "failing")

			if strings.HasPrefix(m.id, "retry") && consumer != "b" {
				add(stored, rowformat.RetryQueue(consumer), m.stored)
			} else {
				add(stored, consumer, m.stored)
			}

			if consumer == "c" {
				add(outbox, "", m.stored)
			}
		}
	}

	return rows
}

// expand returns the changes for a list such as "~stored:running -dedup:running".
func expand(changes string) (list []string) {
	names := strings.NewReplacer(
		"dedup:", dedup+" c ",
		"stored:", stored+" c ",
		"retries:", stored+" "+retries+" ",
		"failures:", failures+" c ",
		"outbox:", outbox+"  ",
	)

	for change := range strings.FieldsSeq(changes) {
		list = append(list, names.Replace(change))
	}
	return list
}

// A scopeCase is a call of statements, each of which must affect only the listed rows.
type scopeCase struct {
	statements  []string
	followedBy  string // optional; runs in the same transaction, with the same arguments
	args        args
	wantRows    int    // of the result
	wantChanges string // see expand
}

func (c scopeCase) check(t *testing.T, d database, name string, before snapshot) {
	d.try(t, func(tx transaction) {
		result := tx.run(name, c.args)
		if c.followedBy != "" {
			tx.run(c.followedBy, c.args)
		}

		require.Len(t, result, c.wantRows, "%v", c.args)
		requireSame(t, expand(c.wantChanges), tx.changes(before), c.args)
	})
}

// withStaleToken returns the same call by a process that has lost its lease. It must have no effect.
func (c scopeCase) withStaleToken() scopeCase {
	stale := scopeCase{statements: c.statements, followedBy: c.followedBy, args: maps.Clone(c.args)}
	stale.args["token"] = "stale"
	return stale
}

func TestA15_B4_C4_StatementsAffectOnlyTheirRows(t *testing.T) {
	rows := neighbors()

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		before := d.committed(t)

		for _, c := range scopeCases(rows) {
			for _, name := range c.statements {
				if d.text(t, name) == "" {
					continue
				}

				t.Run(name, func(t *testing.T) {
					c.check(t, d, name, before)
					if c.args["token"] == "token" {
						c.withStaleToken().check(t, d, name, before)
					}
				})
			}
		}
	})
}

// scopeCases returns the cases for the rows of [neighbors], which must already have their sequence numbers.
func scopeCases(rows []row) []scopeCase {
	const outboxQueue = ""
	seq := func(queue, id string) int {
		return where(rows, func(r row) bool {
			return r.queue == queue && r.id == id && (r.table == stored || r.table == outbox)
		})[0].seq
	}

	// Only the first lease is current. The row of the second has the token of the first.
	leases := func(queue string) string {
		const lease = `{"seq":%[1]d,"seqs":[%[1]d],"lease_token":%q,"delay":0,"error":"failed","failures":1,"must_run":0,"allowed":9,"held":false}`
		current := fmt.Sprintf(lease, seq(queue, "running"), "token")
		stale := fmt.Sprintf(lease, seq(queue, "twin"), "stale")
		return "[" + current + "," + stale + "]"
	}
	singleLease := func(token string) string {
		return fmt.Sprintf(`[{"seqs":[%d],"lease_token":%q}]`, seq(outboxQueue, "running"), token)
	}

	running := seq("c", "running")
	payload := []byte("payload")

	return []scopeCase{
		{
			statements:  []string{"inbox_sqlqueue.release_claims", "inbox_sqlqueue.reject_claims"},
			args:        args{"leases": leases("c")},
			wantRows:    1,
			wantChanges: "~stored:running",
		},
		{
			statements:  []string{"inbox_sqlqueue.renew_claims"},
			args:        args{"leases": leases("c"), "duration": 1},
			wantRows:    1,
			wantChanges: "~stored:running",
		},
		{
			statements:  []string{"inbox_subscriber.back_off_expired_leases"},
			args:        args{"leases": leases("c")},
			wantChanges: "~stored:running",
		},
		{
			statements:  []string{"inbox_subscriber.delete_leased_retries"},
			args:        args{"leases": leases("c")},
			wantChanges: "-stored:running",
		},
		{
			statements:  []string{"outbox.release_claims", "outbox.reject_claims", "outbox.complete_claims"},
			args:        args{"leases": leases(outboxQueue)},
			wantRows:    1,
			wantChanges: "~outbox:running",
		},
		{
			statements:  []string{"outbox.renew_claims"},
			args:        args{"leases": leases(outboxQueue), "duration": 1},
			wantRows:    1,
			wantChanges: "~outbox:running",
		},
		{
			statements:  []string{"outbox.remove_claims"},
			args:        args{"leases": leases(outboxQueue)},
			wantRows:    1,
			wantChanges: "-outbox:running",
		},

		// A single claim takes a shortcut.
		{
			statements: []string{"outbox.complete_claims"},
			args:       args{"leases": singleLease("stale")},
		},
		{
			statements: []string{"outbox.remove_claims"},
			args:       args{"leases": singleLease("stale")},
		},
		{
			statements:  []string{"outbox.complete_claims"},
			args:        args{"leases": singleLease("token")},
			wantRows:    1,
			wantChanges: "~outbox:running",
		},
		{
			statements:  []string{"outbox.remove_claims"},
			args:        args{"leases": singleLease("token")},
			wantRows:    1,
			wantChanges: "-outbox:running",
		},

		{
			statements:  []string{"inbox_dedup.mark_processed"},
			followedBy:  "inbox_dedup.mark_inbox_rows_processed",
			args:        args{"leases": leases("c")},
			wantRows:    1,
			wantChanges: "~stored:running ~dedup:running",
		},
		{
			statements:  []string{"inbox_dedup.mark_processed_one"},
			args:        args{"seq": running, "token": "token"},
			wantRows:    1,
			wantChanges: "~stored:running ~dedup:running",
		},
		{
			statements:  []string{"inbox_retries.mark_claimed_dead"},
			followedBy:  "inbox_retries.delete_inbox_row_of_dead",
			args:        args{"seq": running, "token": "token", "error": "failed", "failures": 1},
			wantRows:    1,
			wantChanges: "~stored:running -dedup:running",
		},
		{
			statements:  []string{"inbox_subscriber.mark_started"},
			args:        args{"leases": leases("c"), "ownerSuffix": "er"},
			wantRows:    1,
			wantChanges: "~stored:running",
		},
		{
			statements:  []string{"inbox_leases.acquire_lease"},
			args:        args{"consumer": "c", "id": "done", "token": "new", "duration": 1},
			wantChanges: "~dedup:done",
		},
		{
			statements:  []string{"inbox_leases.renew_lease"},
			args:        args{"consumer": "c", "id": "held", "token": "token", "duration": 1},
			wantChanges: "~dedup:held",
		},
		{
			statements:  []string{"inbox_leases.complete_lease"},
			args:        args{"consumer": "c", "id": "held", "token": "token"},
			wantChanges: "~dedup:held",
		},
		{
			statements:  []string{"inbox_leases.release_lease"},
			args:        args{"consumer": "c", "id": "held", "token": "token"},
			wantChanges: "-dedup:held",
		},
		{
			statements: []string{"inbox_dedup.is_retry_leased"},
			args:       args{"consumer": "c", "id": "retrying", "seq": seq(retries, "retrying"), "token": "token"},
			wantRows:   1,
		},
		{
			statements: []string{"inbox_record.lock_stored_row"},
			args:       args{"seq": seq("c", "expired"), "token": "token"},
			wantRows:   1,
		},
		{
			statements: []string{"inbox_record.lock_stored_row"},
			args:       args{"seq": seq("c", "expired"), "token": ""},
			wantRows:   1,
		},
		{
			statements: []string{"inbox_record.lock_stored_row"},
			args:       args{"seq": seq("c", "pending"), "token": ""},
			wantRows:   1,
		},
		{
			statements: []string{"inbox_record.lock_stored_row"},
			args:       args{"seq": running, "token": ""},
		},
		{
			statements: []string{"inbox_record.read_stored_row"},
			args:       args{"seq": running},
			wantRows:   1,
		},
		{
			statements:  []string{"inbox_record.set_must_run"},
			args:        args{"queue": "c", "id": "running", "known": true},
			wantChanges: "~stored:running",
		},
		{
			statements:  []string{"inbox_failures.set_must_run_of_leased"},
			args:        args{"leases": leases("c")},
			wantChanges: "~stored:running",
		},
		{
			statements:  []string{"inbox_record.set_stored_identity"},
			args:        args{"seq": seq("c", "dead"), "id": "moved", "key": nil, "metadata": "{}", "error": "failed", "digest": 1},
			wantChanges: "-stored:dead +stored:moved",
		},
		{
			statements:  []string{"inbox_record.delete_stored_row"},
			args:        args{"seq": seq("c", "dead")},
			wantChanges: "-stored:dead",
		},
		{
			statements: []string{"inbox_retries.update_stored_row"},
			args: args{
				"seq": running, "queue": "c", "state": "dead", "tenant": "t", "key": nil,
				"metadata": "{}", "error": "failed", "failures": 1, "delay": 0, "digest": 1,
			},
			wantChanges: "~stored:running",
		},
		{
			statements: []string{"inbox_failures.read_failure_count", "inbox_dedup.read_inbox_state"},
			args:       args{"consumer": "c", "id": "running"},
			wantRows:   1,
		},
		{
			statements: []string{"inbox_failures.read_failure_count", "inbox_dedup.read_inbox_state"},
			args:       args{"consumer": "c", "id": "foreign"},
		},
		{
			statements:  []string{"inbox_failures.increment_failure_counts"},
			args:        args{"consumer": "c", "failures": `[{"id": "running", "topic": "x", "error": "failed", "must_run": 1}]`, "increment": 1},
			wantRows:    1,
			wantChanges: "~failures:running",
		},
		{
			statements:  []string{"inbox_failures.decrement_failure_count"},
			args:        args{"consumer": "c", "id": "running"},
			wantChanges: "~failures:running",
		},
		{
			statements: []string{"inbox_failures.decrement_failure_count"},
			args:       args{"consumer": "c", "id": "pending"},
		},
		{
			statements: []string{"inbox_failures.delete_failure_count_of_one"},
			args:       args{"consumer": "c", "id": "running"},
		},
		{
			statements:  []string{"inbox_failures.delete_failure_count_of_one", "inbox_failures.delete_failure_count"},
			args:        args{"consumer": "c", "id": "pending"},
			wantChanges: "-failures:pending",
		},
		{
			statements: []string{"inbox_record.upsert_dead_row"},
			args: args{
				"consumer": "c", "id": "dead", "topic": "x", "payload": payload, "metadata": "{}",
				"error": "failed", "failures": 1, "tenant": "t", "key": nil,
				"digest": 1, "orderingKey": nil, "contentType": nil, "source": nil, "occurredAt": nil,
			},
			wantChanges: "~stored:dead",
		},
		{
			statements: []string{"inbox_record.upsert_dead_row"},
			args: args{
				"consumer": "c", "id": "foreign", "topic": "x", "payload": payload, "metadata": "{}",
				"error": "failed", "failures": 1, "tenant": "t", "key": nil,
				"digest": 1, "orderingKey": nil, "contentType": nil, "source": nil, "occurredAt": nil,
			},
			wantChanges: "+stored:foreign",
		},
		{
			statements: []string{"inbox_retries.upsert_retry"},
			args: args{
				"queue": retries, "id": "retry", "topic": "x", "payload": payload, "metadata": "{}",
				"error": "failed", "failures": 1, "tenant": "t", "key": nil, "orderingKey": nil,
				"delay": 1, "contentType": nil, "source": nil, "occurredAt": nil, "digest": 1,
			},
			wantChanges: "~retries:retry",
		},
		{
			statements:  []string{"inbox_retries.back_off_claimed"},
			args:        args{"leases": leases("c")},
			wantRows:    1,
			wantChanges: "~stored:running",
		},
		{
			statements: []string{"inbox_retries.insert_blocked"},
			args: args{
				"queue": retries, "id": "foreign", "topic": "x", "payload": payload, "metadata": "{}",
				"tenant": "t", "key": nil, "orderingKey": "k", "digest": 1,
			},
			wantChanges: "+retries:foreign",
		},
		{
			statements: []string{"inbox_retries.insert_blocked"},
			args: args{
				"queue": retries, "id": "retry", "topic": "x", "payload": payload, "metadata": "{}",
				"tenant": "t", "key": nil, "orderingKey": "k", "digest": 1,
			},
		},
		{
			statements:  []string{"inbox_record.delete_stored_row_by_id"},
			args:        args{"queue": retries, "id": "retry"},
			wantChanges: "-retries:retry",
		},
		{
			statements:  []string{"inbox_record.leave_backlog"},
			args:        args{"queue": retries, "id": "retry", "keyPrefix": "re"},
			wantChanges: "~retries:retry",
		},
		{
			statements: []string{"inbox_record.leave_backlog"},
			args:       args{"queue": retries, "id": "retry", "keyPrefix": "other"},
		},
		{
			statements: []string{"inbox_record.leave_backlog"},
			args:       args{"queue": retries, "id": "foreign", "keyPrefix": "fo"},
		},
		{
			statements:  []string{"inbox_ordering.merge_keys"},
			args:        args{"queue": retries, "topicKey": "retry1", "topic": "x"},
			wantChanges: "~retries:retry ~retries:retrying",
		},
		{
			statements: []string{"inbox_ordering.merge_keys"},
			args:       args{"queue": retries, "topicKey": "retry1", "topic": "y"},
		},
	}
}

func TestB17_C6_RowAfterItsLeaseEnds(t *testing.T) {
	const outgoing, accepted, waitingRetry, failedRetry = 0, 1, 2, 3
	rows := []row{
		outgoing:     {table: outbox},
		accepted:     {table: stored, queue: "c"},
		waitingRetry: {table: stored, queue: retries},
		failedRetry:  {table: stored, queue: retries, failures: 1},
	}
	for i := range rows {
		rows[i].id = fmt.Sprint(i)
		rows[i].state = "leased"
		rows[i].at = -1
	}

	type result struct {
		state    string
		failures int
		delayed  bool // the due time has moved
	}
	cases := []struct {
		statement string
		row       int
		delay     int
		allowed   int  // the failures after which an outbox row is dead
		held      bool // the row keeps its lease
		want      result
	}{
		{statement: "outbox.release_claims", row: outgoing, want: result{state: "pending"}},
		{statement: "outbox.reject_claims", row: outgoing, allowed: 2, want: result{state: "pending", failures: 1}},
		{
			statement: "outbox.reject_claims", row: outgoing, delay: 1, allowed: 2,
			want: result{state: "pending", failures: 1, delayed: true},
		},
		{
			statement: "outbox.reject_claims", row: outgoing, delay: 1, allowed: 2, held: true,
			want: result{state: "leased", failures: 1},
		},
		{statement: "outbox.reject_claims", row: outgoing, delay: 1, allowed: 1, want: result{state: "dead", failures: 1}},
		{
			statement: "outbox.reject_claims", row: outgoing, delay: 1, allowed: 1, held: true,
			want: result{state: "dead", failures: 1},
		},
		{statement: "inbox_sqlqueue.release_claims", row: accepted, want: result{state: "accepted"}},
		{statement: "inbox_sqlqueue.reject_claims", row: accepted, want: result{state: "accepted", failures: 1}},
		{
			statement: "inbox_subscriber.back_off_expired_leases", row: accepted, delay: 1,
			want: result{state: "accepted", failures: 1, delayed: true},
		},
		{
			statement: "inbox_subscriber.back_off_expired_leases", row: waitingRetry, delay: 1,
			want: result{state: "accepted", failures: 0, delayed: true}, // it has only waited
		},
		{
			statement: "inbox_subscriber.back_off_expired_leases", row: failedRetry, delay: 1,
			want: result{state: "accepted", failures: 2, delayed: true},
		},
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		for _, c := range cases {
			d.subtest(t, c.statement, func(tx transaction) {
				r := rows[c.row]
				const leases = `[{"seq":%d,"lease_token":"token","error":"failed","delay":%d,"allowed":%d,"held":%t}]`

				tx.run(c.statement, args{"leases": fmt.Sprintf(leases, r.seq, c.delay, c.allowed, c.held)})

				const query = "SELECT state, rejections, due_at <> '%s' FROM %s WHERE seq = %d"
				want := []string{c.want.state, fmt.Sprint(c.want.failures), bit[c.want.delayed]}
				got := tx.query(fmt.Sprintf(query, d.time(r.at), r.table, r.seq), len(want))
				require.Equal(tx.t, want, got[0], "%+v", c)
			})
		}
	})
}

// An identity has the fields by which a store recognizes a duplicate.
type identity struct{ id, tenant, key string }

func (m identity) inboxKey() inbox.Key {
	return inbox.Key{Consumer: "c", MessageID: m.id, Tenant: m.tenant, IdempotencyKey: m.key}
}

func (m identity) outgoing(topic string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: topic, Message: message.NewMessage(m.id, nil), Tenant: m.tenant, IdempotencyKey: m.key}
}

func (m identity) incoming() inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: "c", Envelope: m.outgoing("")}
}

// A duplicateCase is a message that arrives at the rows of [neighbors].
type duplicateCase struct {
	identity
	original string // the state and ID of the matching record, such as "p:done"
	outcome  inbox.Outcome
	changes  string // of a lease; see expand
}

var duplicateCases = []duplicateCase{
	{
		id: "foreign", tenant: "t", key: "foreign",
		outcome: inbox.Fresh,
		changes: "+dedup:foreign",
	},
	{
		id: "new", tenant: "u", key: "done",
		outcome: inbox.Fresh,
		changes: "+dedup:new",
	},
	{
		id: "new", tenant: "u", key: "lapsed",
		outcome: inbox.Fresh,
		changes: "+dedup:new",
	},
	{
		id: "done", tenant: "u", key: "lapsed",
		original: "p:done",
		outcome:  inbox.Duplicate,
	},
	{
		id: "foreign", tenant: "t", key: "done",
		original: "p:done",
		outcome:  inbox.Duplicate,
	},
	{
		id: "new", tenant: "t", key: "pending",
		original: "a:pending",
		outcome:  inbox.Duplicate,
	},
	{
		id: "pending", tenant: "t", key: "new",
		original: "a:pending",
		outcome:  inbox.Duplicate,
	},
	{
		id: "held", tenant: "u", key: "lapsed",
		original: "l:held",
		outcome:  inbox.InFlight,
	},
	{
		id: "foreign", tenant: "t", key: "held",
		original: "l:held",
		outcome:  inbox.InFlight,
	},
	{
		id: "lapsed", tenant: "t", key: "new",
		original: "l:lapsed",
		outcome:  inbox.Fresh,
		changes:  "~dedup:lapsed",
	},
	{
		id: "new", tenant: "t", key: "crashed",
		original: "l:crashed",
		outcome:  inbox.Fresh,
		changes:  "-dedup:crashed +dedup:new",
	},
}

func TestA1_A2_DuplicatesMatchOnlyTheirConsumerAndTenant(t *testing.T) {
	onEachDatabase(t, neighbors(), func(t *testing.T, d database) {
		before := d.committed(t)
		store := inboxstore.New(d.work)

		d.subtest(t, "batch", func(tx transaction) {
			outcomes, err := inboxtest.Protocol(store).TryBeginBatch(tx.ctx, []inbox.Key{
				{Consumer: "c", MessageID: "foreign", Tenant: "t", IdempotencyKey: "foreign"},
				{Consumer: "c", MessageID: "held", Tenant: "t", IdempotencyKey: "done"},
				{Consumer: "c", MessageID: "lapsed", Tenant: "t", IdempotencyKey: "held"},
			})

			require.NoError(tx.t, err)
			require.Equal(tx.t, []inbox.Outcome{inbox.Fresh, inbox.Duplicate, inbox.InFlight}, outcomes)
		})

		for _, c := range duplicateCases {
			name := c.id + " " + c.tenant + " " + c.key
			d.subtest(t, "lease "+name, func(tx transaction) {
				c.checkLookups(tx)
				c.checkLease(tx, store, before)
			})
			d.subtest(t, "accept "+name, func(tx transaction) { c.checkAccept(tx, store, before) })
		}
	})
}

func (c duplicateCase) checkLookups(tx transaction) {
	single := tx.run("inbox_dedup.find_inbox_row", args{"consumer": "c", "id": c.id, "tenant": c.tenant, "key": c.key})
	require.Equal(tx.t, c.original, stateAndID(single))

	// The batch's result starts with the position n, and has empty columns if no record matches.
	messages := fmt.Sprintf(`[{"n":0,"id":%q,"tenant":%q,"key":%q}]`, c.id, c.tenant, c.key)
	batch := tx.run("inbox_dedup.find_inbox_rows", args{"consumer": "c", "messages": messages})
	require.Equal(tx.t, c.original, stateAndID([]string{strings.TrimLeft(strings.Join(batch, ""), "0:")}))
}

// stateAndID returns the first two columns of a lookup's result, which has at most one row.
func stateAndID(result []string) string {
	columns := strings.Split(strings.Join(result, ""), ":")
	return strings.Join(columns[:min(2, len(columns))], ":")
}

func (c duplicateCase) checkLease(tx transaction, store *inboxstore.Store, before snapshot) {
	outcome, lease, err := inboxtest.Protocol(store).TakeLease(tx.ctx, c.inboxKey(), time.Hour)

	require.NoError(tx.t, err)
	require.Equal(tx.t, c.outcome, outcome)
	if outcome == inbox.InFlight {
		require.Greater(tx.t, lease.Left, time.Minute)
	}
	requireSame(tx.t, expand(c.changes), tx.changes(before))
}

// checkAccept accepts the message together with one that conflicts with a retry, two duplicates, and a message that
// replaces a dead one.
func (c duplicateCase) checkAccept(tx transaction, store *inboxstore.Store, before snapshot) {
	wantID := c.id
	wantChanges := c.changes + " +stored:" + c.id
	if c.outcome != inbox.Fresh {
		_, wantID, _ = strings.Cut(c.original, ":")
		wantChanges = ""
	}

	results, err := store.Accept(tx.ctx,
		c.incoming(),
		identity{id: "retry", tenant: "u", key: "twin"}.incoming(),
		identity{id: "retrying", tenant: "t", key: "dead"}.incoming(),
		identity{id: "revived", tenant: "t"}.incoming(),
		identity{id: "dead", tenant: "t"}.incoming(),
	)

	require.ErrorIs(tx.t, err, outboxstore.ErrConflict)
	require.True(tx.t, results[1].Conflict)
	requireSame(tx.t, expand(wantChanges+" +dedup:dead ~stored:dead"), tx.changes(before))

	const seqOf = `SELECT coalesce(max(seq), 0) FROM inbox_stored
		WHERE consumer LIKE 'c%' AND state <> 'dead' AND message_id = `
	for i, id := range []string{wantID, "retry", "retrying", "revived", "dead"} {
		require.Equal(tx.t, id, results[i].Envelope.Message.UUID)
		require.Equal(tx.t, tx.column(seqOf + literal(id))[0], fmt.Sprint(results[i].Seq), id)
	}
}

func TestB4_MessageReturnsAfterItsFenceFails(t *testing.T) {
	db := pool.Fresh(t, "sqlite")
	_, err := db.Exec(`CREATE TRIGGER fail BEFORE UPDATE ON inbox_stored WHEN NEW.state = 'processed'
		BEGIN SELECT RAISE(ABORT, 'planned'); END`)
	require.NoError(t, err)

	store := inboxstore.New(uow.New(db.Beginner, db.Dialect))
	_, err = store.AcceptOwn(t.Context(), identity{id: "m"}.incoming())
	require.NoError(t, err)

	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{
		Lease:    time.Hour,
		MinRetry: time.Millisecond,
		Poll:     50 * time.Millisecond,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()

	messages, err := subscriber.Subscribe(t.Context(), "c")
	require.NoError(t, err)

	for range 2 {
		msg := testutil.Receive(t, "a delivery before the lease expires", messages)
		key, _ := delivery.KeyFrom(msg.Context(), "c", "m")
		err := store.UnitOfWork().Do(msg.Context(), func(ctx context.Context) error {
			_, err := store.TryBegin(ctx, key)
			return err
		})
		msg.Nack()

		require.ErrorContains(t, err, "planned")
	}
}

func TestC1_DuplicatesMatchOnlyTheirTopicAndTenant(t *testing.T) {
	onEachDatabase(t, nil, func(t *testing.T, d database) {
		d.try(t, func(tx transaction) {
			appendTo := func(topic string, m identity) (seq int64) {
				results, err := outboxstore.New(d.work).Append(tx.ctx, m.outgoing(topic))
				if topic == "z" { // a key on another topic is a conflict
					require.ErrorIs(t, err, outboxstore.ErrConflict)
				} else {
					require.NoError(t, err)
				}
				return results[0].Seq
			}

			originals := []int64{
				appendTo("x", identity{id: "1", tenant: "t", key: "k"}),
				appendTo("y", identity{id: "1", tenant: "u", key: "k"}),
				appendTo("y", identity{id: "2", tenant: "u", key: "l"}),
			}
			require.Len(t, distinct(originals), 3)

			sameTopicAndID := []int64{
				appendTo("x", identity{id: "1"}),
				appendTo("y", identity{id: "1"}),
				appendTo("y", identity{id: "2"}),
			}
			require.Equal(t, originals, sameTopicAndID)

			sameTenantAndKey := []int64{
				appendTo("z", identity{id: "3", tenant: "t", key: "k"}),
				appendTo("z", identity{id: "3", tenant: "u", key: "k"}),
				appendTo("z", identity{id: "3", tenant: "u", key: "l"}),
			}
			require.Equal(t, originals, sameTenantAndKey)
		})
	})
}
