//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// A claim finds ordering keys by due time once it has scanned many keys that are not due. PostgreSQL and MySQL then run claim_due_keys.
// SQLite switches within its claim statement; see the part scan_ready.

// crowd adds 1,024 ordering keys that are never due to a queue, which is more than a claim statement scans. They sort before the keys
// of the tests. Their negative sequence numbers keep them out of the lists.
func (db *database) crowd(queue string) error {
	var first int
	if err := db.Get(&first, "SELECT coalesce(min(seq), 0) FROM inbox_stored WHERE seq < 0"); err != nil {
		return err
	}

	columns := "due_at, ordering_key"
	values := "7e15, i"
	switch db.other.Dialect().Name {
	case dialect.Postgres.Name:
		values = "'2200-01-01', i"
	case dialect.MySQL.Name:
		columns = columns + ", lane"
		values = values + ", i"
	}

	_, err := db.Exec(fmt.Sprintf(`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, %s)
		SELECT %d - i, '%s', 'orders', i, '', '{}', %s
		FROM (WITH RECURSIVE r(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE n < 31) SELECT 32 * a.n + b.n + 1 AS i FROM r AS a, r AS b) AS numbers`,
		columns, first, queue, values))
	return err
}

// logDueClaims makes PostgreSQL record the queue of each row that claim_due_keys leases, in the table due_claims.
func (db *database) logDueClaims(t *testing.T) {
	statements, err := dialect.Postgres.Load("inbox_sqlqueue.sql")
	require.NoError(t, err)
	_, err = db.Exec(`CREATE TABLE due_claims (queue text);
		CREATE FUNCTION log_claim() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO due_claims VALUES (NEW.consumer); RETURN NULL; END';
		CREATE TRIGGER log_claim AFTER UPDATE ON inbox_stored FOR EACH ROW
		WHEN (NEW.ordering_key IS NOT NULL AND current_query() = $text$` + statements["claim_due_keys"] + `$text$) EXECUTE FUNCTION log_claim()`)
	require.NoError(t, err)
}

// B4: many scheduled and retrying ordering keys change no result.
func TestB4_LifecycleBesideManyKeysMatchesModel(t *testing.T) {
	if defaultRun {
		harness.RapidDefaults(1, defaultSteps)
		t.Cleanup(func() { harness.RapidDefaults(defaultSequences, defaultSteps) })
	}

	for _, engine := range []string{"sqlite", "postgres"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := newDatabase(databases.Fresh(t, engine))
			counts := coverage{}

			if engine == "postgres" {
				db.logDueClaims(t)
			}

			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				cfg := drawConfig(t)
				cfg.OrderingKeys = true
				cfg.InboxSubscriber = false
				cfg.OtherName = false

				m := newMachine(t, cfg, db, counts)
				for _, queue := range m.queues() {
					m.must(db.crowd(queue))
				}

				m.useBothQueues(t)
				m.run(t)
			})

			if engine != "postgres" {
				return
			}

			var queues []string
			require.NoError(t, db.Select(&queues, "SELECT queue FROM due_claims"))

			for _, queue := range queues {
				counts[map[bool]string{false: "claim by due time", true: "claim a retry by due time"}[rowformat.IsRetryQueue(queue)]]++
			}

			counts.require(t, "claim by due time", "claim a retry by due time")
		})
	}
}

// useBothQueues blocks an accepted message behind a retry, makes the retry due, and accepts a message with another key.
func (m *machine) useBothQueues(t *rapid.T) {
	failing := m.healthyRecord(t, "o1")
	blocked := m.healthyRecord(t, "o1")
	blocked.topic = failing.topic
	m.sys.app.setFault(failing.id, fault{"error", m.cfg.Tries})
	m.logf("deliver %s, which fails", failing.id)
	failing.viaBroker = true
	m.model.arrive(failing, false)
	m.must(m.sys.brokers[failing.topic].deliver(failing.forBroker(m.cfg), false))
	m.settle()
	m.must(m.accept(blocked, time.Time{})())
	m.settle()
	m.must(m.retryRows(m.last.waiting)())
	m.settle()
	m.must(m.accept(m.healthyRecord(t, "o2"), time.Time{})())
	m.settle()
}

// B4: a retry whose message another delivery has processed is claimed before its backoff ends if it blocks a due message.
func TestB4_ProcessedRetryBesideManyKeysUnblocksItsKey(t *testing.T) {
	t.Parallel()

	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := openDatabase(t, engine)
			ctx := t.Context()
			require.NoError(t, db.crowd(rowformat.RetryQueue("billing")))

			retries := openQueue(db.other, rowformat.RetryQueue("billing"))
			claim := func() (ids []string) {
				claimed, err := retries.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 10, Lease: time.Hour})
				require.NoError(t, err)
				for _, row := range claimed {
					ids = append(ids, row.Envelope.Message.UUID)
				}
				return ids
			}

			broker := func(id string) delivery.Postponed {
				return delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", OrderingKey: id[:1], Error: "failed"}
			}
			for _, id := range []string{"x0", "y0", "z0"} {
				_, _, err := inboxtest.Protocol(db.inbox).Postpone(ctx, broker(id), func(int) time.Duration { return time.Hour })
				require.NoError(t, err)
			}

			_, _, err := inboxtest.Protocol(db.inbox).Behind(ctx, broker("x1"))
			require.NoError(t, err)

			for _, id := range []string{"y1", "z1"} {
				_, err = db.inbox.AcceptOwn(ctx, inboxstore.Envelope{Consumer: "billing",
					Topic: "orders", Message: message.NewMessage(id, nil), OrderingKey: id[:1]})
				require.NoError(t, err)
			}

			require.Empty(t, claim())

			for _, id := range []string{"x0", "y0"} { // as if the process crashed before calling Retire
				require.NoError(t, db.inbox.UnitOfWork().Do(ctx, func(ctx context.Context) error {
					_, err := db.inbox.TryBegin(ctx, broker(id).Key)
					return err
				}))
			}

			require.ElementsMatch(t, []string{"x0", "x1", "y0"}, claim())
		})
	}
}
