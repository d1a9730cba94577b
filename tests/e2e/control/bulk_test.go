//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// bulkFixture stores messages for GiveUp and ReplayDead. It ignores the errors that reject a duplicate or a conflict.
type bulkFixture struct {
	stores
	t     *testing.T
	store *inboxstore.Store
}

type bulkOperation = func(context.Context, ...int64) (inboxstore.Changed, error)

func newBulkFixture(t *testing.T, s stores) bulkFixture {
	return bulkFixture{s, t, s.inbox.(*inboxstore.Store)}
}

func (f bulkFixture) exec(statement string) {
	_, err := f.db.Exec(statement)
	require.NoError(f.t, err)
}

func (f bulkFixture) postpone(key inbox.Key, orderingKey string, origin rowformat.Origin) {
	origin.Broker = true
	_, _, err := storeapi.InboxOf(f.store).Postpone(f.t.Context(), delivery.Postponed{
		Key: key, UUID: key.MessageID, Topic: "orders", Payload: []byte("{}"), Metadata: map[string]string{"k": "<é\"\\>"}, OrderingKey: orderingKey, Error: "failed",
	}, func(int) time.Duration { return time.Hour }, delivery.Details{Origin: origin})
	if !errors.Is(err, inbox.ErrInFlight) && !errors.Is(err, delivery.ErrIDTaken) {
		require.NoError(f.t, err)
	}
}

// accept stores a message that has failed once.
func (f bulkFixture) accept(key inbox.Key, orderingKey string) {
	results, err := f.store.AcceptOwn(f.t.Context(), inboxstore.Envelope{Consumer: key.Consumer,
		Topic: "orders", Message: message.NewMessage(key.MessageID, []byte("{}")), Tenant: key.Tenant, IdempotencyKey: key.IdempotencyKey, OrderingKey: orderingKey})
	if err == nil && results[0].Outcome == inboxstore.Accepted {
		f.exec(fmt.Sprintf("UPDATE inbox_stored SET last_error = 'failed', rejections = 1, attempt = 1 WHERE seq = %d", results[0].Seq))
	}
}

// lines returns the rows of a query, with their columns separated by spaces.
func (f bulkFixture) lines(query string) (lines []string) {
	rows, err := f.db.Query(query)
	require.NoError(f.t, err)
	defer rows.Close()

	columns, err := rows.Columns()
	require.NoError(f.t, err)

	for rows.Next() {
		dest := make([]any, len(columns))
		texts := make([]string, len(columns))

		for i := range dest {
			dest[i] = new(sql.NullString)
		}

		require.NoError(f.t, rows.Scan(dest...))
		for i := range dest {
			texts[i] = dest[i].(*sql.NullString).String
		}

		lines = append(lines, strings.Join(texts, " "))
	}

	require.NoError(f.t, rows.Err())
	return lines
}

func (f bulkFixture) seqs() (seqs []int64) {
	for _, line := range f.lines("SELECT seq FROM inbox_stored ORDER BY seq") {
		var seq int64
		_, err := fmt.Sscan(line, &seq)
		require.NoError(f.t, err)
		seqs = append(seqs, seq)
	}
	return seqs
}

// addRandom adds n events for messages whose IDs and idempotency keys often collide.
func (f bulkFixture) addRandom(random *rand.Rand, n int) {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	for range n {
		key := inbox.Key{
			Consumer: pick("billing", "mail"), MessageID: fmt.Sprint("m-", random.IntN(n/2)), Tenant: pick("", "acme"),
			IdempotencyKey: pick("", "shared", fmt.Sprint("k-", random.IntN(n/8))),
		}

		orderingKey := pick("", "a", "b")
		row := fmt.Sprintf(" WHERE message_id = '%s' AND state = 'accepted'", key.MessageID)
		switch event := random.IntN(20); {
		case event < 10:
			f.postpone(key, orderingKey, rowformat.Origin{KeyConfirmed: event < 7, Invalid: pick("", "", "no ID")})
		case event < 14:
			f.accept(key, orderingKey)

		case event < 16:
			require.NoError(f.t, f.work.Do(f.t.Context(), func(ctx context.Context) error {
				if event == 14 {
					_, err := f.store.TryBegin(ctx, key)
					return err
				}
				_, _, err := inboxtest.Protocol(f.store).TakeLease(ctx, key, time.Hour)
				return err
			}))

		case event == 16:
			err := inboxtest.Protocol(f.store).Bury(f.t.Context(), inbox.Dead{Consumer: key.Consumer, MessageID: key.MessageID, Tenant: key.Tenant, IdempotencyKey: key.IdempotencyKey, Error: "dead"})
			require.True(f.t, err == nil || errors.Is(err, inbox.ErrInFlight), err)
		case event == 17: // blocked, in the format of another program
			f.exec("UPDATE inbox_stored SET last_error = NULL, metadata = '" + pick("{}", "not JSON") + "'" + row)
		default: // running, or abandoned
			f.exec("UPDATE inbox_stored SET state = 'leased', lease_token = 'r', lease_owner = 'o', lease_until = " +
				pick("due_at", "(SELECT min(first_failed_at) FROM inbox_failures)") + row + " AND message_id LIKE '%1' AND consumer LIKE '%)' AND rejections > 0 AND attempt = 0")
		}
	}
}

func TestB7_PageHasTheResultOfItsSingleMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newBulkFixture(t, s)
		run := func(seed uint64, apply func(bulkOperation) int) (states [][]string) {
			for _, table := range []string{"inbox_stored", "inbox_messages", "inbox_failures"} {
				f.exec("DELETE FROM " + table)
			}

			random := rand.New(rand.NewPCG(seed, 0))
			f.postpone(inbox.Key{Consumer: "other", MessageID: "first"}, "", rowformat.Origin{})

			for _, operation := range []bulkOperation{f.store.GiveUp, f.store.ReplayDead, f.store.GiveUp, f.store.ReplayDead} {
				_, err := inboxtest.Protocol(f.store).Fail(t.Context(), delivery.Failure{Consumer: "other", MessageID: "unstored"})
				require.NoError(t, err)
				f.addRandom(random, 64)
				changed := apply(operation)
				require.Positive(t, changed)

				states = append(states, []string{fmt.Sprint(changed)},
					f.lines(`SELECT consumer, message_id, state, tenant_id, idempotency_key, ordering_key, metadata, last_error, attempt, rejections, lease_token FROM inbox_stored ORDER BY seq`),
					f.lines(`SELECT consumer, message_id, state, tenant_id, idempotency_key FROM inbox_messages ORDER BY consumer, message_id`),
					f.lines(`SELECT consumer, message_id, attempts FROM inbox_failures ORDER BY consumer, message_id`))
			}

			return states
		}

		change := func(operation bulkOperation, seqs ...int64) int {
			changed, err := operation(t.Context(), seqs...)
			require.NoError(t, err)
			return changed.Changed
		}

		seeds := []uint64{2}
		if os.Getenv("WATERMILL_INBOX_FULL") != "" {
			seeds = []uint64{0, 1, 2, 3, 4, 5, 6, 7}
		}

		for _, seed := range seeds {
			singly := run(seed, func(operation bulkOperation) (n int) {
				for _, seq := range f.seqs() {
					n += change(operation, seq)
				}
				return n
			})

			require.Equal(t, singly, run(seed, func(operation bulkOperation) int { return change(operation, f.seqs()...) }), "seed %d", seed)
		}
	})
}

// statementCounter counts the statements of all transactions.
type statementCounter struct {
	uow.Beginner
	n atomic.Int64
}

type countedConn struct {
	uow.Conn
	n *atomic.Int64
}

func (c *statementCounter) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := c.Beginner.Begin(ctx, opts)
	return &countedConn{conn, &c.n}, err
}

func (c *countedConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.n.Add(1)
	return c.Conn.Exec(ctx, query, args...)
}

func (c *countedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.n.Add(1)
	return c.Conn.Query(ctx, query, args...)
}

// The page alternates between consumers and kinds of messages, and pairs of retries share a key.
func TestB7_PageTakesFewStatements(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		const n = 90
		f := newBulkFixture(t, s)
		for i := range n {
			key := inbox.Key{Consumer: fmt.Sprint("consumer-", i/3), MessageID: fmt.Sprint("m-", i), Tenant: "acme", IdempotencyKey: "retry"}
			if i%3 == 0 {
				key.IdempotencyKey = "accepted"
				f.accept(key, "a")
			} else {
				f.postpone(key, "a", rowformat.Origin{KeyConfirmed: true})
			}
		}

		order := f.lines("SELECT consumer, message_id FROM inbox_stored ORDER BY seq")
		counter := &statementCounter{Beginner: uow.SQL(s.db)}
		store := inboxstore.New(uow.New(counter, s.work.Dialect()))
		for _, operation := range []func(context.Context, inboxstore.DeadFilter) (inboxstore.Changed, error){store.GiveUpAll, store.ReplayAllDead} {
			counter.n.Store(0)
			changed, err := operation(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Equal(t, inboxstore.Changed{Asked: n, Changed: n}, changed)
			require.Less(t, counter.n.Load(), int64(25))
		}

		require.Equal(t, order, f.lines("SELECT consumer, message_id FROM inbox_stored ORDER BY seq"))
	})
}

// A page of a give-up must not mark a message as dead that a concurrent delivery processes, under
// its ID or under its idempotency key.
func TestB7_GiveUpOfAPageBesideADelivery(t *testing.T) {
	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			d := databases.Borrow(t, engine)
			f := newBulkFixture(t, storesOf(d))

			waiting := map[string]string{
				"postgres": "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'",
				"mariadb":  "SELECT 1 FROM information_schema.processlist WHERE db = database() AND info LIKE 'INSERT INTO %'",
			}[engine]

			for _, c := range []struct {
				name, delivered string
				result          error
				timesOut        bool
				dead            []string
			}{
				{name: "the ID commits", delivered: "b", dead: []string{"a", "d"}},
				{name: "the key commits", delivered: "another", dead: []string{"a", "d"}},
				{name: "it rolls back", delivered: "b", result: errors.New("failed"), dead: []string{"a", "b", "c", "d"}},
				{name: "the wait times out", delivered: "b", timesOut: true, dead: []string{"a", "d"}},
			} {
				store := inboxstore.New(f.work, inboxstore.LockWait(time.Minute))
				if c.timesOut {
					if engine == "mariadb" { // its timeout is a setting of the connection
						continue
					}
					store = inboxstore.New(f.work, inboxstore.LockWait(10*time.Millisecond))
				}

				require.NoError(t, d.Clear())
				for id, key := range map[string]string{"a": "a", "b": "shared", "c": "shared", "d": ""} {
					f.postpone(inbox.Key{Consumer: "billing", MessageID: id, IdempotencyKey: key}, "", rowformat.Origin{KeyConfirmed: true})
				}

				seqs := f.seqs()
				done := make(chan error, 1)
				err := f.work.Do(t.Context(), func(ctx context.Context) error {
					_, err := store.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: c.delivered, IdempotencyKey: "shared"})
					require.NoError(t, err)
					go func() {
						_, err := store.GiveUp(t.Context(), seqs...)
						done <- err
					}()
					testutil.Eventually(t, "GiveUp to return or to wait for the lock", func() bool {
						return len(done) > 0 || (!c.timesOut && len(f.lines(waiting)) > 0)
					}, testutil.Every(5*time.Millisecond))
					return c.result
				})
				require.ErrorIs(t, err, c.result)

				require.NoError(t, <-done, c.name)
				require.Equal(t, c.dead, f.lines("SELECT message_id FROM inbox_stored WHERE state = 'dead' ORDER BY message_id"), c.name)
				require.Empty(t, f.lines("SELECT message_id FROM inbox_messages WHERE state = 'p' AND message_id <> '"+c.delivered+"'"), c.name)
			}
		})
	}
}
