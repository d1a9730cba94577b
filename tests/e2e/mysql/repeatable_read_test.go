//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// service has stores on a pool at Read Committed. A lock wait fails after a second.
type service struct {
	*testing.T
	db   *sql.DB
	work *uow.UnitOfWork
	in   *inboxstore.Store
	out  *outboxstore.Store
}

func newService(t *testing.T, db *sql.DB) service {
	work := uow.New(uow.SQL(db), dialect.MySQL)
	return service{t, db, work, inboxstore.New(work), outboxstore.New(work)}
}

// begin opens a transaction at Repeatable Read, and takes its snapshot.
func (s service) begin() *sql.Tx {
	tx, err := s.db.BeginTx(context.Background(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	require.NoError(s, err)
	s.Cleanup(func() { _ = tx.Rollback() })
	require.NoError(s, tx.QueryRow(`SELECT COUNT(*) FROM inbox_schema`).Scan(new(int)))
	return tx
}

// A step does something with the message id, in the transaction of ctx if there is one.
type step func(ctx context.Context, s service, id string)

func (s service) run(tx *sql.Tx, do step, id string) {
	switch {
	case do == nil:
	case tx == nil:
		do(s.Context(), s, id)
	default:
		require.NoError(s, s.work.Join(s.Context(), tx, func(ctx context.Context) error {
			do(ctx, s, id)
			return nil
		}))
	}
}

func steps(all ...step) step {
	return func(ctx context.Context, s service, id string) {
		for _, do := range all {
			do(ctx, s, id)
		}
	}
}

// A variant returns the messages of one call.
type variant func(id string) []outboxstore.Envelope

func plain(id string) []outboxstore.Envelope { return []outboxstore.Envelope{order(id)} }

func keyed(id string) []outboxstore.Envelope {
	e := order(id)
	e.Tenant = "acme"
	e.IdempotencyKey = id
	e.OrderingKey = id
	return []outboxstore.Envelope{e}
}

// resent has the idempotency key of keyed, and another ID.
func resent(id string) []outboxstore.Envelope {
	list := keyed(id)
	list[0].Message.UUID += "-again"
	return list
}

// rekeyed has the ID of keyed, and another idempotency key.
func rekeyed(id string) []outboxstore.Envelope {
	list := keyed(id)
	list[0].IdempotencyKey += "-again"
	return list
}

func batch(first variant) variant {
	return func(id string) []outboxstore.Envelope {
		return append(first(id), order(id+"-b"), keyed(id + "-c")[0])
	}
}

func accept(v variant, want inboxstore.Outcome) step {
	return func(ctx context.Context, s service, id string) {
		var list []inboxstore.Envelope
		for _, e := range v(id) {
			list = append(list, inboxstore.Envelope{Consumer: "billing", Envelope: e})
		}

		require.NoError(s, s.work.Do(ctx, func(ctx context.Context) error {
			results, err := s.in.Accept(ctx, list...)
			if err == nil {
				require.Equal(s, want, results[0].Outcome)
			}
			return err
		}), "accept %s", id)
	}
}

func enqueue(v variant, want outboxstore.Outcome) step {
	return func(ctx context.Context, s service, id string) {
		require.NoError(s, s.work.Do(ctx, func(ctx context.Context) error {
			results, err := s.out.Append(ctx, v(id)...)
			if err == nil {
				require.Equal(s, want, results[0].Outcome)
			}
			return err
		}), "append %s", id)
	}
}

// enqueueConflict commits the call, although its first message conflicts.
func enqueueConflict(v variant) step {
	return func(ctx context.Context, s service, id string) {
		require.NoError(s, s.work.Do(ctx, func(ctx context.Context) error {
			results, err := s.out.Append(ctx, v(id)...)
			require.ErrorIs(s, err, outboxstore.ErrConflict)
			require.True(s, results[0].Conflict)
			return nil
		}), "append %s", id)
	}
}

func tryBegin(v variant, want inbox.Outcome) step {
	return func(ctx context.Context, s service, id string) {
		var keys []inbox.Key
		for _, e := range v(id) {
			keys = append(keys, inbox.Key{Consumer: "billing", MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey})
		}

		outcomes := make([]inbox.Outcome, 1)
		require.NoError(s, s.work.Do(ctx, func(ctx context.Context) (err error) {
			if len(keys) == 1 {
				outcomes[0], err = s.in.TryBegin(ctx, keys[0])
			} else {
				outcomes, err = inboxtest.Protocol(s.in).TryBeginBatch(ctx, keys)
			}
			return err
		}))

		require.Equal(s, want, outcomes[0], id)
	}
}

// change calls Cancel or Reschedule. The result must have the given state.
func change(method string, want inbox.State) step {
	return func(ctx context.Context, s service, id string) {
		var result inbox.ChangeResult
		var err error
		switch due := time.Now().Add(time.Hour); method {
		case "inbox.Cancel":
			result, err = s.in.Cancel(ctx, "billing", id)
		case "inbox.Reschedule":
			result, err = s.in.Reschedule(ctx, "billing", id, due)
		case "outbox.Cancel":
			result, err = s.out.Cancel(ctx, "orders", id)
		case "outbox.Reschedule":
			result, err = s.out.Reschedule(ctx, "orders", id, due)
		}
		require.NoError(s, err, "%s %s", method, id)
		require.Equal(s, want, result.State, "%s %s", method, id)
	}
}

func bury(ctx context.Context, s service, id string) {
	dead := died(id, "")
	dead.Payload = order(id).Message.Payload // so that the accepted variants are its duplicates

	details := delivery.Details{UUID: id, NoHook: true, Digest: knownid.Digest(id, dead.Payload, nil)}
	require.NoError(s, storeapi.InboxOf(s.in).Bury(ctx, dead, details))
}

func postpone(ctx context.Context, s service, id string) {
	_, _, err := inboxtest.Protocol(s.in).Postpone(ctx, failed("billing", id, id), hour)
	require.NoError(s, err, "postpone %s", id)
	requireAttempts(ctx, s, id)
}

func requireAttempts(ctx context.Context, s service, id string) {
	attempts, err := s.in.Attempts(ctx, "billing", id)
	require.NoError(s, err)
	require.NotEmpty(s, attempts, id)
}

// failuresPageEnd matches a wait for the gap at the end of a page of inbox_failures, as lockWaits describes it.
var failuresPageEnd = regexp.MustCompile("waits for the lock X at record supremum pseudo-record of index PRIMARY on (`\\w+`\\.)?`?inbox_failures`?$")

// failUnlessPageEndIsLocked postpones and buries a message. It allows Postpone to time out on [failuresPageEnd],
// and on no other lock. See docs/behavior/database-limits.md#repeatable-read-and-serializable.
func failUnlessPageEndIsLocked(log *lockWaitLog) step {
	return func(ctx context.Context, s service, id string) {
		// The log polls, so it can miss a wait. The lock is still held, so another call waits again.
		const maxCalls = 30
		for range maxCalls {
			earlierWaits := len(log.all())
			_, _, err := inboxtest.Protocol(s.in).Postpone(ctx, failed("billing", id, id), hour)
			if err == nil {
				requireAttempts(ctx, s, id)
				bury(ctx, s, id)
				return
			}

			require.Equal(s, dialect.LockTimeout, s.work.Class(err), "postpone %s: %v", id, err)

			waits := log.all()[earlierWaits:]
			for _, wait := range waits {
				require.Regexp(s, failuresPageEnd, wait, "postpone %s", id)
			}

			if len(waits) > 0 {
				return
			}
		}

		s.Fatalf("postpone %s: timed out on an unknown lock", id)
	}
}

func countFailure(_ context.Context, s service, id string) {
	execute(s.T, s.db, insertFailure(id))
}

func insertFailure(id string) string {
	return `INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) VALUES ('billing', '` + id + `', 'orders', 1, 'x')`
}

// noFailure requires that the message has no failure count when the test ends.
func noFailure(_ context.Context, s service, id string) {
	s.Cleanup(func() {
		var n int
		require.NoError(s, s.db.QueryRow(`SELECT COUNT(*) FROM inbox_failures WHERE message_id = ?`, id).Scan(&n))
		require.Zero(s, n, id)
	})
}

// erase cancels the message first, so that Erase must use the caller's transaction.
func erase(ctx context.Context, s service, id string) {
	change("inbox.Cancel", inbox.StateCanceled)(ctx, s, id)
	result, err := s.in.Erase(ctx, inbox.Erasure{MessageID: id})
	require.NoError(s, err)
	require.Equal(s, 1, result.Messages)
}

func eraseStaged(ctx context.Context, s service, id string) {
	result, err := s.out.Erase(ctx, inbox.Erasure{MessageID: id})
	require.NoError(s, err)
	require.Equal(s, 1, result.Messages)
}

func pause(ctx context.Context, s service, id string) {
	changed, err := s.in.Pause(ctx, inbox.Pause{Name: id})
	require.NoError(s, err, "pause %s", id)
	require.True(s, changed)
}

func resume(want bool) step {
	return func(ctx context.Context, s service, id string) {
		changed, err := s.in.Resume(ctx, id)
		require.NoError(s, err)
		require.Equal(s, want, changed)
	}
}

// set changes the message's row with SQL.
func set(table, assignments string) step {
	return func(_ context.Context, s service, id string) {
		var seq int64
		require.NoError(s, s.db.QueryRow(`SELECT seq FROM `+table+` WHERE message_id = ?`, id).Scan(&seq))
		execute(s.T, s.db, fmt.Sprintf(`UPDATE %s SET %s WHERE seq = %d`, table, assignments, seq))
	}
}

func TestA16_RepeatableReadLocksOnlyItsMessages(t *testing.T) {
	var (
		stored       = accept(keyed, inboxstore.Accepted)
		staged       = enqueue(keyed, outboxstore.Enqueued)
		begun        = tryBegin(keyed, inbox.Fresh)
		cancelIn     = change("inbox.Cancel", inbox.StateCanceled)
		cancelOut    = change("outbox.Cancel", inbox.StateCanceled)
		publish      = set("outbox_messages", `state = 'forwarded', attempt = 1, finished_at = 1, lane = NULL`)
		expiredLease = func(_ context.Context, s service, id string) {
			execute(s.T, s.db, `INSERT INTO inbox_messages (consumer, message_id, state, receipt, lease_until) VALUES ('billing', '`+id+`', 'l', 'r', 1)`)
		}
		discard = func(_ context.Context, s service, id string) {
			execute(s.T, s.db, `DELETE FROM inbox_stored WHERE consumer = 'billing' AND message_id = '`+id+`'`)
		}
	)

	cases := []struct {
		name        string
		early       step // commits before the snapshot
		late        step // commits after the snapshot
		do          step
		rows        int  // of the message in inbox_stored, after the commit
		slow        bool // Erase first waits for the caller's lock
		gap         bool // locks a gap among the attempts or pauses; see docs/behavior/database-limits.md#repeatable-read-and-serializable
		pageSplit   bool // locks a failure count, so a page split can lock the gap at the end of its page
		mariaDBOnly bool // MySQL locks the gap of the row that the failed INSERT had added
	}{
		{name: "accept", do: accept(plain, inboxstore.Accepted), rows: 1},
		{name: "accept with keys", do: stored, rows: 1},
		{name: "accept a batch", do: accept(batch(keyed), inboxstore.Accepted), rows: 1},
		{name: "accept a duplicate", early: stored, do: accept(keyed, inboxstore.AlreadyAccepted), rows: 1},
		{name: "accept a duplicate key", early: stored, do: accept(batch(resent), inboxstore.AlreadyAccepted), rows: 1},
		{name: "accept a processed message", early: begun, do: accept(keyed, inboxstore.AlreadyAccepted)},
		{name: "accept a retrying message", early: postpone, do: accept(plain, inboxstore.AlreadyAccepted), rows: 1},
		{name: "accept over an expired lease", early: expiredLease, do: stored, rows: 1},
		{name: "accept over a dead row", early: bury, do: stored, rows: 1},
		{name: "accept over a late dead row", late: bury, do: stored, rows: 2},
		{name: "accept a batch over a late dead row", late: bury, do: accept(batch(plain), inboxstore.Accepted), rows: 2},
		{name: "accept over a discarded row", early: bury, late: discard, do: stored, rows: 1},

		{name: "append", do: enqueue(plain, outboxstore.Enqueued)},
		{name: "append a batch", do: enqueue(batch(keyed), outboxstore.Enqueued)},
		{name: "append a duplicate", early: staged, do: enqueue(keyed, outboxstore.AlreadyEnqueued)},
		{name: "append a known ID with a new key", early: staged, do: enqueueConflict(rekeyed)},
		{name: "append a duplicate key", early: staged, do: enqueue(resent, outboxstore.AlreadyEnqueued), mariaDBOnly: true},
		{name: "append a batch with a known ID", early: staged, do: enqueueConflict(batch(rekeyed))},
		{name: "append a batch with a duplicate key", early: staged, do: enqueue(batch(resent), outboxstore.AlreadyEnqueued)},

		{name: "begin", do: steps(begun, tryBegin(keyed, inbox.Duplicate))},
		{name: "begin a duplicate", early: begun, do: tryBegin(rekeyed, inbox.Duplicate)},
		{name: "begin a duplicate key", early: begun, do: tryBegin(resent, inbox.Duplicate), mariaDBOnly: true},
		{name: "begin a batch with a duplicate key", early: begun, do: tryBegin(batch(resent), inbox.Duplicate)},
		{name: "begin over an expired lease", early: expiredLease, do: begun},

		{name: "inbox: change an unknown message", do: steps(change("inbox.Cancel", ""), change("inbox.Reschedule", ""))},
		{name: "inbox: cancel", early: stored, do: cancelIn, rows: 1},
		{name: "inbox: cancel after a late failure", early: stored, late: steps(countFailure, set("inbox_stored", "rejections = 1")), do: steps(cancelIn, noFailure), rows: 1, pageSplit: true},
		{name: "inbox: cancel a retry", early: postpone, do: cancelIn, rows: 1, pageSplit: true},
		{name: "inbox: cancel a retry of a dead message", early: steps(bury, postpone), do: cancelIn, rows: 1, pageSplit: true},
		{name: "inbox: reschedule", early: stored, do: change("inbox.Reschedule", inbox.StateAccepted), rows: 1},
		{name: "inbox: reschedule a retry", early: postpone, do: change("inbox.Reschedule", inbox.StateWaiting), rows: 1},
		{name: "inbox: erase", early: postpone, do: erase, rows: 1, slow: true, gap: true},

		{name: "outbox: change an unknown message", do: steps(change("outbox.Cancel", ""), change("outbox.Reschedule", ""))},
		{name: "outbox: reschedule and cancel", early: staged, do: steps(change("outbox.Reschedule", inbox.StateStaged), cancelOut)},
		{name: "outbox: cancel after a late publish", early: staged, late: publish, do: change("outbox.Cancel", inbox.StatePublished)},
		{name: "outbox: cancel after a late erasure", early: staged, late: steps(set("outbox_messages", "attempt = 1"), eraseStaged), do: cancelOut},
		{name: "outbox: erase", early: staged, do: steps(cancelOut, eraseStaged), slow: true},
		{name: "outbox: cancel after a late cancel", early: staged, late: cancelOut, do: cancelOut},

		{name: "pause", do: pause},
		{name: "resume", early: pause, do: resume(true)},
		{name: "resume after a late pause", late: pause, do: resume(true)},
		{name: "resume without a pause", do: resume(false), gap: true},
	}

	// unrelated inserts into every table, as producers, workers and operators do.
	producers := steps(stored, cancelIn, staged, cancelOut)
	unrelated := steps(postpone, bury, producers, pause)

	for _, rows := range []int{0, size(1000, 50000)} {
		t.Run(fmt.Sprint(rows, " rows"), func(t *testing.T) {
			t.Parallel()

			db := openPool(t, servicetest.MySQLDSN(t)+"?innodb_lock_wait_timeout=1", 8)
			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

			if rows > 0 {
				fillTables(t, db, rows)
			}

			mariaDB := count(t, db, `SELECT VERSION() LIKE '%MariaDB%'`) == 1
			for n, c := range cases {
				if (c.slow && rows > 0) || (c.mariaDBOnly && !mariaDB) {
					continue
				}

				t.Run(c.name, func(t *testing.T) {
					if rows == 0 {
						way{dialect: dialect.MySQL}.resetTables(t, db)
					}

					waits := logLockWaits(t, db)
					s := newService(t, db)

					// No other ID sorts between the IDs of a case, so they share every gap.
					id := func(last string) string { return fmt.Sprintf("m%02d-%s", n, last) }
					ids := []string{id("3"), id("4")}

					others := unrelated
					if c.gap {
						others = producers
					}

					// A table with one page cannot split. There, a lock on the page's end is an ordinary gap lock.
					if c.pageSplit && rows > 0 {
						others = steps(failUnlessPageEndIsLocked(waits), producers, pause)
					}
					if c.slow {
						ids = ids[:1]
					}

					for _, id := range ids {
						s.run(nil, c.early, id)
					}

					var txs []*sql.Tx
					for range ids {
						txs = append(txs, s.begin())
					}

					for _, id := range ids {
						s.run(nil, c.late, id)
					}

					for i, id := range ids {
						s.run(txs[i], c.do, id)
					}

					for _, last := range []string{"2", "4-z"} {
						s.run(nil, others, id(last))
					}

					for i, id := range ids {
						require.NoError(t, txs[i].Commit())
						require.Equal(t, c.rows, count(t, db, `SELECT COUNT(*) FROM inbox_stored WHERE message_id = '`+id+`'`))
					}

					dead, err := s.in.ListDead(t.Context(), inboxstore.DeadFilter{})
					require.NoError(t, err)
					require.Empty(t, dead)
				})
			}
		})
	}
}

// fillTables adds finished messages, whose IDs sort before and after those of the tests.
func fillTables(t *testing.T, db *sql.DB, rows int) {
	const id = `CONCAT(IF(i % 2, 'a', 'z'), i)`
	from := ` FROM ` + numbers(rows)
	execute(t, db,
		`INSERT INTO inbox_messages (consumer, message_id) SELECT 'billing', `+id+from,
		`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, finished_at) SELECT i, 'billing', 'orders', `+id+`, 'x', '{}', 'processed', i`+from,
		`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) SELECT 'billing', `+id+`, 'orders', 1, 'x'`+from,
		`INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, state, finished_at) SELECT i, 'orders', `+id+`, 'x', '{}', 'forwarded', i`+from,
		`INSERT INTO outbox_messages_ids (identity, seq) SELECT CONCAT('iorders', 0x00, `+id+`), i`+from,
		`ANALYZE TABLE inbox_messages, inbox_stored, inbox_failures, outbox_messages, outbox_messages_ids`)
}

// A producer without a router can use a pool at the server's default level.
func TestB2_UnitsOfWorkAtRepeatableReadDoNotWait(t *testing.T) {
	db := unguarded(t, servicetest.MySQLDSN(t), "?innodb_lock_wait_timeout=1")
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

	s := newService(t, db)
	stored := accept(plain, inboxstore.Accepted)
	require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
		stored(ctx, s, "m1")
		stored(t.Context(), s, "m2")
		stored(ctx, s, "m3")
		return nil
	}))

	require.Equal(t, 3, count(t, db, `SELECT COUNT(*) FROM inbox_stored`))
}

func TestB1_C1_DuplicateAfterTheSnapshotIsAConflict(t *testing.T) {
	db, _, _ := openInbox(t, "")
	s := newService(t, db)
	tx := s.begin()
	s.run(nil, steps(accept(keyed, inboxstore.Accepted), enqueue(keyed, outboxstore.Enqueued)), "m")

	for _, v := range []variant{plain, resent, batch(plain), batch(resent)} {
		var list []inboxstore.Envelope
		for _, e := range v("m") {
			list = append(list, inboxstore.Envelope{Consumer: "billing", Envelope: e})
		}

		_, err := s.in.AcceptTx(t.Context(), tx, list...)
		require.Equal(t, dialect.Retryable, s.work.Class(err), "%v", err)

		_, err = s.out.AppendTx(t.Context(), tx, v("m")...)
		require.ErrorContains(t, err, "outboxstore: append")
	}

	require.NoError(t, tx.Commit())
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_stored`))
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM outbox_messages`))
}

// Accept cannot see a dead row that was committed after the snapshot, so that row remains.
func TestB1_LateDeadRowDoesNotAffectItsSuccessor(t *testing.T) {
	db, _, _ := openInbox(t, "")
	s := newService(t, db)
	number := func(where string) int64 {
		return int64(count(t, db, `SELECT seq FROM inbox_stored WHERE `+where))
	}
	supersede := func(id string) (old, successor int64) {
		tx := s.begin()
		s.run(nil, bury, id)
		old = number(`message_id = '` + id + `'`)

		// Only the dead rows of accepted messages are replayed in the main queue.
		execute(t, db, fmt.Sprintf(`UPDATE inbox_stored SET metadata = '{}' WHERE seq = %d`, old))
		s.run(tx, accept(keyed, inboxstore.Accepted), id)
		require.NoError(t, tx.Commit())
		s.run(nil, accept(keyed, inboxstore.AlreadyAccepted), id)

		return old, number(`state = 'accepted' AND message_id = '` + id + `'`)
	}

	replay := func(want int, seqs ...int64) {
		changed, err := s.in.ReplayDead(t.Context(), seqs...)
		require.NoError(t, err)
		require.Equal(t, want, changed.Changed)
	}

	_, successor := supersede("failed")
	subscriber, err := inboxstore.NewSubscriber(s.in, inboxstore.SubscriberConfig{Consumer: "billing"})
	require.NoError(t, err)
	messages, err := subscriber.Subscribe(t.Context(), "billing")
	require.NoError(t, err)

	msg := <-messages
	require.NoError(t, inboxtest.Protocol(s.in).Bury(msg.Context(), inbox.Dead{Consumer: "billing", MessageID: "failed", Error: "declined"}))
	msg.Ack()
	require.NoError(t, subscriber.Close())
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_stored`))

	_, err = s.in.DiscardDead(t.Context(), successor)
	require.NoError(t, err)

	_, successor = supersede("canceled")

	for range 2 {
		s.run(nil, change("inbox.Cancel", inbox.StateCanceled), "canceled")
	}

	require.Equal(t, successor, number(`message_id = 'canceled'`))

	old, successor := supersede("replayed")
	replay(0, old)
	execute(t, db, `DELETE FROM inbox_messages WHERE consumer = 'billing' AND (message_id = 'replayed' OR owner = 'replayed')`,
		fmt.Sprintf(`UPDATE inbox_stored SET state = 'dead', last_error = 'x', lane = NULL, finished_at = due_at + 1 WHERE seq = %d`, successor))

	replay(1, old, successor)
	require.Equal(t, old, number(`state = 'dead'`))

	supersede("erased")
	_, err = s.in.Erase(t.Context(), inbox.Erasure{MessageID: "erased"})
	require.NoError(t, err)
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_stored WHERE message_id = 'erased'`))
	require.Zero(t, count(t, db, `SELECT LENGTH(payload) FROM inbox_stored WHERE message_id = 'erased'`))
}

// commitWhenBlocked runs the statements in a transaction, and commits it once do has reached the
// statement that matches the LIKE pattern.
func (s service) commitWhenBlocked(do step, id, pattern string, statements ...string) {
	tx, err := s.db.Begin()
	require.NoError(s, err)

	for _, statement := range statements {
		_, err = tx.Exec(statement)
		require.NoError(s, err)
	}

	done := make(chan error, 1)
	go func() {
		const query = `SELECT COUNT(*) FROM information_schema.processlist WHERE db = DATABASE() AND id <> CONNECTION_ID() AND info LIKE ?`
		var err error
		for n := 0; n == 0 && err == nil; time.Sleep(5 * time.Millisecond) {
			err = s.db.QueryRowContext(s.Context(), query, pattern).Scan(&n)
		}
		done <- errors.Join(err, tx.Commit())
	}()

	s.run(nil, do, id)
	require.NoError(s, <-done)
}

func TestB1_AcceptReplacesARowThatDiesWhileItWaits(t *testing.T) {
	db, _, _ := openInbox(t, "")
	newService(t, db).commitWhenBlocked(accept(plain, inboxstore.Accepted), "m", "INSERT INTO %inbox_messages%",
		`INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'm')`,
		`DELETE FROM inbox_messages WHERE consumer = 'billing' AND message_id = 'm'`,
		`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, last_error, finished_at) VALUES (1, 'billing', '', 'm', 'm', '{}', 'dead', 'x', 1)`)
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_stored`))
}

func TestCancelDeletesAFailureCountThatAppearsWhileItWaits(t *testing.T) {
	db, _, _ := openInbox(t, "")
	s := newService(t, db)
	s.run(nil, accept(plain, inboxstore.Accepted), "m")
	s.commitWhenBlocked(steps(change("inbox.Cancel", inbox.StateCanceled), noFailure), "m", "%FOR UPDATE%",
		insertFailure("m"), `UPDATE inbox_stored SET rejections = 1 WHERE consumer = 'billing' AND message_id = 'm'`)
}

// Resume has separate steps for few and for many failure counts.
func TestResumeExtendsEachGracePeriodOnce(t *testing.T) {
	for _, rows := range []int{999, 1001} {
		db, _, _ := openInbox(t, "")
		s := newService(t, db)
		s.run(nil, pause, "billing")
		execute(t, db, `UPDATE inbox_schema_pauses SET paused_at = paused_at - 3600e6 WHERE box = 'inbox'`,
			`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at) SELECT 'billing', i, '', 1, 'x', 0 FROM `+numbers(rows))

		s.run(nil, resume(true), "billing")
		require.Equal(t, rows, count(t, db, `SELECT COUNT(*) FROM inbox_failures WHERE first_failed_at BETWEEN 3600e6 AND 7000e6`))
	}
}
