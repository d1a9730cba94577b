package statements

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// neighbors returns a message of c in every state. The consumers b and d have the same IDs with swapped idempotency
// keys, and the message "foreign". All messages of b have died and were then processed.
func neighbors() (rows []row) {
	messages := []struct {
		id, dedup, stored string
		until             int
	}{
		{"pending", "a", "accepted", 0}, {"running", "a", "leased", 1}, {"twin", "a", "leased", 1}, {"expired", "a", "leased", -1},
		{"done", "p", "processed", 0}, {"dead", "", "dead", 0}, {"retry", "", "accepted", 0}, {"retrying", "", "leased", 1},
		{"held", "l", "", 1}, {"lapsed", "l", "", -1}, {"crashed", "l", "", -1}, {"revived", "p", "dead", 0}, {"foreign", "a", "accepted", 0},
	}

	for _, consumer := range []string{"b", "c", "d"} {
		for i, m := range messages {
			r := row{queue: consumer, id: m.id, tenant: "t", key: m.id, order: m.id, topic: "x", failures: 1 + i%2, at: -1, until: m.until}
			if consumer == "b" {
				m.dedup = "p"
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
	names := strings.NewReplacer("dedup:", dedup+" c ", "stored:", stored+" c ", "retries:", stored+" "+retries+" ", "failures:", failures+" c ", "outbox:", outbox+"  ")
	for change := range strings.FieldsSeq(changes) {
		list = append(list, names.Replace(change))
	}
	return list
}

func TestA15_B4_C4_StatementsAffectOnlyTheirRows(t *testing.T) {
	rows := neighbors()
	seq := func(queue, id string) int {
		return where(rows, func(r row) bool { return r.queue == queue && r.id == id && (r.table == stored || r.table == outbox) })[0].seq
	}

	// Only the first lease is current. The row of the second has the token of the first.
	leases := func(queue string) string {
		const lease = `{"seq":%[1]d,"seqs":[%[1]d],"receipt":%q,"delay":0,"error":"failed","allowed":9,"held":false}`
		return "[" + fmt.Sprintf(lease, seq(queue, "running"), "token") + "," + fmt.Sprintf(lease, seq(queue, "twin"), "stale") + "]"
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		var before map[string]string
		d.try(t, func(tx transaction) { before = tx.snapshot() })

		// check expects one result row, or none if columns is 0. With a stale token among args, it expects no effect.
		check := func(statements string, columns int, changes string, args ...any) {
			for statement := range strings.FieldsSeq(statements) {
				first, second, paired := strings.Cut(statement, "+")
				if d.text(t, first) == "" {
					continue
				}

				t.Run(first, func(t *testing.T) {
					expect := func(results int, changes string) {
						d.try(t, func(tx transaction) {
							require.Len(t, tx.run(first, columns, args...), results, args)
							if paired {
								tx.run(second, 1, args...)
							}
							requireSame(t, expand(changes), tx.changes(before), args...)
						})
					}

					expect(min(columns, 1), changes)
					if i := slices.Index(args, "token"); i >= 0 {
						args[i] = "stale"
						defer func() { args[i] = "token" }()
						expect(0, "")
					}
				})
			}
		}

		running := seq("c", "running")
		payload := []byte("payload")
		check("stored.release stored.reject", 1, "~stored:running", leases("c"))
		check("stored.renew", 1, "~stored:running", leases("c"), 1)
		check("expiries.back_off", 0, "~stored:running", leases("c"))
		check("retry.retried", 0, "-stored:running", leases("c"))
		check("outbox.release outbox.reject outbox.complete_claims", 1, "~outbox:running", leases(""))
		check("outbox.renew", 1, "~outbox:running", leases(""), 1)
		check("outbox.remove_claims", 1, "-outbox:running", leases(""))

		for results, token := range []string{"stale", "token"} { // a single claim takes a shortcut
			claim := fmt.Sprintf(`[{"seqs":[%d],"receipt":%q}]`, seq("", "running"), token)
			check("outbox.complete_claims", results, strings.Repeat("~outbox:running", results), claim)
			check("outbox.remove_claims", results, strings.Repeat("-outbox:running", results), claim)
		}

		check("fence.fence+fence.fence_ledger", 1, "~stored:running ~dedup:running", leases("c"))
		check("fence.fence_one", 1, "~stored:running ~dedup:running", running, "token")
		check("fence.fence_bury+fence.fence_bury_ledger", 1, "~stored:running -dedup:running", running, "token", "failed", 1)
		check("fence.start", 1, "~stored:running", running, "token", "er")
		check("leased.lease", 0, "~dedup:done", "c", "done", "new", 1)
		check("leased.renew_lease", 0, "~dedup:held", "c", "held", "token", 1)
		check("leased.complete_lease", 0, "~dedup:held", "c", "held", "token")
		check("leased.release_lease", 0, "-dedup:held", "c", "held", "token")
		check("lifecycle.retry_leased", 1, "", "c", "retrying", seq(retries, "retrying"), "token")
		check("lifecycle.lock_record", 8, "", seq("c", "expired"), "token")
		check("lifecycle.lock_record", 8, "", seq("c", "expired"), "")
		check("lifecycle.lock_record", 8, "", seq("c", "pending"), "")
		check("lifecycle.lock_record", 0, "", running, "")
		check("lifecycle.update_record", 0, "~stored:running", running, "c", "dead", "t", nil, "{}", "failed", 1, 0)
		check("lifecycle.failing_for dead.failure_count inbox.exists", 1, "", "c", "running")
		check("lifecycle.failing_for dead.failure_count inbox.exists", 0, "", "c", "foreign")
		check("dead.fail", 1, "~failures:running", "c", "running", "x", "failed", 1)
		check("dead.uncount", 0, "~failures:running", "c", "running")
		check("dead.uncount", 0, "", "c", "pending")
		check("dead.uncount_last", 0, "", "c", "running")
		check("dead.uncount_last dead.forget", 0, "-failures:pending", "c", "pending")
		check("dead.bury", 0, "~stored:dead", "c", "dead", "x", payload, "{}", "failed", 1, "t", nil)
		check("dead.bury", 0, "+stored:foreign", "c", "foreign", "x", payload, "{}", "failed", 1, "t", nil)
		check("retry.postpone", 0, "~retries:retry", retries, "retry", "x", payload, "{}", "failed", 1, "t", nil, nil, 1, nil, nil, nil)
		check("retry.postpone_again", 1, "~stored:running", running, "token", "failed", 1, 1)
		check("retry.behind", 0, "+retries:foreign", retries, "foreign", "x", payload, "{}", "t", nil, "k")
		check("retry.behind", 0, "", retries, "retry", "x", payload, "{}", "t", nil, "k")
		check("retry.unpostpone", 0, "-retries:retry", retries, "retry")
		check("retry.leave_backlog", 0, "~retries:retry", retries, "retry", "re")
		check("retry.leave_backlog", 0, "", retries, "retry", "other")
		check("retry.leave_backlog", 0, "", retries, "foreign", "fo")
		check("retry.merge_keys", 0, "~retries:retry ~retries:retrying", retries, "retry1", "x")
		check("retry.merge_keys", 0, "", retries, "retry1", "y")
	})
}

func TestB17_C6_RowAfterItsLeaseEnds(t *testing.T) {
	rows := []row{{table: outbox}, {table: stored, queue: "c"}, {table: stored, queue: retries}, {table: stored, queue: retries, failures: 1}}
	for i := range rows {
		rows[i].id = fmt.Sprint(i)
		rows[i].state = "leased"
		rows[i].at = -1
	}

	onEachDatabase(t, rows, func(t *testing.T, d database) {
		for _, c := range []struct {
			statement           string
			row, delay, allowed int
			held                bool
			want                string // the state, the failure count, and whether the due time has moved
		}{
			{"outbox.release", 0, 0, 0, false, "pending 0 0"},
			{"outbox.reject", 0, 0, 2, false, "pending 1 0"},
			{"outbox.reject", 0, 1, 2, false, "pending 1 1"},
			{"outbox.reject", 0, 1, 2, true, "leased 1 0"},
			{"outbox.reject", 0, 1, 1, false, "dead 1 0"},
			{"outbox.reject", 0, 1, 1, true, "dead 1 0"},
			{"stored.release", 1, 0, 0, false, "accepted 0 0"},
			{"stored.reject", 1, 0, 0, false, "accepted 1 0"},
			{"expiries.back_off", 1, 1, 0, false, "accepted 1 1"},
			{"expiries.back_off", 2, 1, 0, false, "accepted 0 1"}, // it has only waited
			{"expiries.back_off", 3, 1, 0, false, "accepted 2 1"},
		} {
			d.try(t, func(tx transaction) {
				r := rows[c.row]
				tx.run(c.statement, 1, fmt.Sprintf(`[{"seq":%d,"receipt":"token","error":"failed","delay":%d,"allowed":%d,"held":%t}]`, r.seq, c.delay, c.allowed, c.held))
				got := tx.query(fmt.Sprintf("SELECT state, rejections, due_at <> '%s' FROM %s WHERE seq = %d", d.time(r.at), r.table, r.seq), 3)
				require.Equal(t, c.want, strings.Join(got[0], " "), "%+v", c)
			})
		}
	})
}

func TestA1_A2_DuplicatesMatchOnlyTheirConsumerAndTenant(t *testing.T) {
	onEachDatabase(t, neighbors(), func(t *testing.T, d database) {
		var before map[string]string
		d.try(t, func(tx transaction) { before = tx.snapshot() })

		store := inboxstore.New(d.work)
		t.Run("batch", func(t *testing.T) {
			d.try(t, func(tx transaction) {
				outcomes, err := store.TryBeginBatch(tx.ctx, []inbox.Key{
					{Consumer: "c", MessageID: "foreign", Tenant: "t", IdempotencyKey: "foreign"},
					{Consumer: "c", MessageID: "held", Tenant: "t", IdempotencyKey: "done"},
					{Consumer: "c", MessageID: "lapsed", Tenant: "t", IdempotencyKey: "held"},
				})
				require.NoError(t, err)
				require.Equal(t, []inbox.Outcome{inbox.Fresh, inbox.Duplicate, inbox.InFlight}, outcomes)
			})
		})

		for _, c := range []struct {
			id, tenant, key string
			original        string // the state and ID of the matching row
			outcome         inbox.Outcome
			changes         string
		}{
			{"foreign", "t", "foreign", "", inbox.Fresh, "+dedup:foreign"},
			{"new", "u", "done", "", inbox.Fresh, "+dedup:new"},
			{"new", "u", "lapsed", "", inbox.Fresh, "+dedup:new"},
			{"done", "u", "lapsed", "p:done", inbox.Duplicate, ""},
			{"foreign", "t", "done", "p:done", inbox.Duplicate, ""},
			{"new", "t", "pending", "a:pending", inbox.Duplicate, ""},
			{"pending", "t", "new", "a:pending", inbox.Duplicate, ""},
			{"held", "u", "lapsed", "l:held", inbox.InFlight, ""},
			{"foreign", "t", "held", "l:held", inbox.InFlight, ""},
			{"lapsed", "t", "new", "l:lapsed", inbox.Fresh, "~dedup:lapsed"},
			{"new", "t", "crashed", "l:crashed", inbox.Fresh, "-dedup:crashed +dedup:new"},
		} {
			key := inbox.Key{Consumer: "c", MessageID: c.id, Tenant: c.tenant, IdempotencyKey: c.key}
			t.Run(fmt.Sprint("lease ", c.id, " ", c.tenant, " ", c.key), func(t *testing.T) {
				d.try(t, func(tx transaction) {
					require.Equal(t, c.original, strings.Join(tx.run("inbox.find_first", 2, "c", c.id, c.tenant, c.key), ""))
					found := tx.run("batch.find_batch_first", 3, "c", fmt.Sprintf(`[{"n":0,"id":%q,"tenant":%q,"key":%q}]`, c.id, c.tenant, c.key))
					require.Equal(t, c.original, strings.Trim(strings.Join(found, ""), "0:"))
					outcome, lease, err := store.TakeLease(tx.ctx, key, time.Hour)
					require.NoError(t, err)
					require.Equal(t, c.outcome, outcome)
					require.True(t, outcome != inbox.InFlight || lease.Left > time.Minute, lease.Left)
					requireSame(t, expand(c.changes), tx.changes(before))
				})
			})

			t.Run(fmt.Sprint("accept ", c.id, " ", c.tenant, " ", c.key), func(t *testing.T) {
				d.try(t, func(tx transaction) {
					results, err := store.Accept(tx.ctx, envelope(c.id, c.tenant, c.key),
						envelope("retry", "u", "twin"), envelope("retrying", "t", "dead"), envelope("revived", "t", ""), envelope("dead", "t", ""))
					require.NoError(t, err)

					id := c.id
					changes := c.changes + " +stored:" + c.id
					if c.outcome != inbox.Fresh {
						id = c.original[2:]
						changes = ""
					}

					requireSame(t, expand(changes+" +dedup:dead ~stored:dead"), tx.changes(before))
					for i, id := range []string{id, "retry", "retrying", "revived", "dead"} {
						require.Equal(t, id, results[i].Envelope.Message.UUID)
						seq := tx.query("SELECT coalesce(max(seq), 0) FROM inbox_stored WHERE consumer LIKE 'c%' AND state <> 'dead' AND message_id = '"+id+"'", 1)
						require.Equal(t, seq[0][0], fmt.Sprint(results[i].Seq), id)
					}
				})
			})
		}
	})
}

func TestB4_MessageReturnsAfterItsFenceFails(t *testing.T) {
	db := pool.Fresh(t, "sqlite")
	_, err := db.Exec(`CREATE TRIGGER fail BEFORE UPDATE ON inbox_stored WHEN NEW.state = 'processed' BEGIN SELECT RAISE(ABORT, 'planned'); END`)
	require.NoError(t, err)
	store := inboxstore.New(uow.New(db.Beginner, db.Dialect))
	_, err = store.AcceptOwn(t.Context(), envelope("m", "", ""))
	require.NoError(t, err)

	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Lease: time.Hour, MinRetry: time.Millisecond, Poll: 50 * time.Millisecond})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()

	messages, err := subscriber.Subscribe(t.Context(), "c")
	require.NoError(t, err)

	for range 2 {
		msg := testutil.Receive(t, "a delivery before the lease expires", messages)
		key, _ := inbox.KeyFrom(msg.Context(), "c", "m")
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
			add := func(topic, id, tenant, key string) int64 {
				results, err := outboxstore.New(d.work).Append(tx.ctx, outboxstore.Envelope{Topic: topic, Message: message.NewMessage(id, nil), Tenant: tenant, IdempotencyKey: key})
				require.NoError(t, err)
				return results[0].Seq
			}

			want := []int64{add("x", "1", "t", "k"), add("y", "1", "u", "k"), add("y", "2", "u", "l")}
			require.Len(t, distinct(want), 3)
			require.Equal(t, want, []int64{add("x", "1", "", ""), add("y", "1", "", ""), add("y", "2", "", "")})
			require.Equal(t, want, []int64{add("z", "3", "t", "k"), add("z", "3", "u", "k"), add("z", "3", "u", "l")})
		})
	})
}

func envelope(id, tenant, key string) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: "c", Envelope: outboxstore.Envelope{Message: message.NewMessage(id, nil), Tenant: tenant, IdempotencyKey: key}}
}
