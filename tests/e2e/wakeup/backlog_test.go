package wakeup_test

import (
	"context"
	"database/sql"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// counter records the statements that count rows, which it recognizes by their limit.
type counter struct {
	uow.Beginner
	statements atomic.Int64
	limit      int // replaces that limit, if set
}

func (c *counter) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := c.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return counterConn{conn, c}, nil
}

type counterConn struct {
	uow.Conn
	*counter
}

func (c counterConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	if slices.Contains(args, any(outboxstore.StatsLimit)) {
		c.statements.Add(1)
	}

	args = slices.Clone(args)
	for i, arg := range args {
		if arg == outboxstore.StatsLimit && c.limit > 0 {
			args[i] = c.limit
		}
	}

	return c.Conn.Query(ctx, query, args...)
}

// onEachDatabase runs test on each database.
func onEachDatabase(t *testing.T, test func(*testing.T, *sql.DB, dialect.Dialect)) {
	for _, d := range []dialect.Dialect{dialect.SQLite, dialect.Postgres, dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			t.Parallel()

			var db *sql.DB
			switch d.Name {
			case dialect.SQLite.Name:
				db = openSQLite(t)
			case dialect.Postgres.Name:
				db = openAdmin(t, premigrated.PostgresDSN(t))
			default:
				var err error
				db, err = mysqluow.Open(servicetest.MySQLDSN(t))
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, db.Close()) })
				require.NoError(t, migrate.Up(t.Context(), db, d))
			}

			test(t, db, d)
		})
	}
}

// withInvalidShortcuts returns a copy of d in which the statements count_queues and has_due_keyed_row fail.
func withInvalidShortcuts(t *testing.T, d dialect.Dialect) dialect.Dialect {
	names, err := fs.Glob(d.SQL, "*.sql")
	require.NoError(t, err)

	files := fstest.MapFS{}
	for _, name := range names {
		data, err := fs.ReadFile(d.SQL, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: data}
	}

	for file, name := range map[string]string{"inbox_counts.sql": "count_queues", "inbox_wakeup.sql": "has_due_keyed_row"} {
		heading := "-- name: " + name + "\n"
		text := string(files[file].Data)
		require.Contains(t, text, heading)
		files[file].Data = []byte(strings.Replace(text, heading, heading+"SELECT invalid;\n-- name: unused\n", 1))
	}

	d.SQL = files
	return d
}

func postpone(t *testing.T, store *inboxstore.Store, consumer, id, key string, delay time.Duration) {
	failed := delivery.Postponed{Key: inbox.Key{Consumer: consumer, MessageID: id}, UUID: id, Topic: "orders", OrderingKey: key, Error: "failed"}
	_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), failed, func(int) time.Duration { return delay })
	require.NoError(t, err)
}

// fillBacklog gives a consumer n times the messages of backlogOf(1). The oldest has been due for n hours.
func fillBacklog(t *testing.T, work *uow.UnitOfWork, consumer string, n int) {
	ctx := t.Context()
	store := inboxstore.New(work)
	queue := queuetest.Inbox(work, consumer)

	accept := func(due time.Duration) {
		for range n {
			for _, key := range []string{"", watermill.NewUUID()} {
				e := envelope(watermill.NewUUID(), key)
				e.DueAt = time.Now().Add(due)
				if key == "" && due < 0 {
					e.DueAt = time.Now().Add(-time.Minute)
				}

				_, err := store.AcceptOwn(ctx, inboxstore.Envelope{Consumer: consumer, Envelope: e})
				require.NoError(t, err)
			}
		}
	}

	claim := func() (rejections []storage.Rejection) {
		accept(-time.Minute)
		queue.WakeUp()
		claimed, err := queue.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 100, Lease: time.Hour})
		require.NoError(t, err)
		require.Len(t, claimed, 2*n)

		for _, c := range claimed {
			rejections = append(rejections, storage.Rejection{Lease: c.Lease, Error: "failed", Allowed: 10, Delay: time.Hour})
		}

		return rejections
	}

	claim()
	_, err := queue.Reject(ctx, claim())
	require.NoError(t, err)
	accept(time.Hour)
	accept(-time.Duration(n) * time.Hour)

	for range n {
		postpone(t, store, consumer, watermill.NewUUID(), "", time.Hour)
		postpone(t, store, consumer, watermill.NewUUID(), watermill.NewUUID(), time.Hour)
		postpone(t, store, consumer, watermill.NewUUID(), watermill.NewUUID(), time.Hour)
		require.NoError(t, inboxtest.Protocol(store).Bury(ctx, inbox.Dead{Consumer: consumer, MessageID: watermill.NewUUID(), Topic: "orders", Error: "failed", Attempts: 1}))
	}
}

func backlogOf(n int64) inboxstore.Stored {
	return inboxstore.Stored{Accepted: 4 * n, Leased: 2 * n, Dead: n, Waiting: 5 * n}
}

func oldestAges(t *testing.T, store *inboxstore.Store) map[string]time.Duration {
	reader := sdk.NewManualReader()
	defer store.Observe(sdk.NewMeterProvider(sdk.WithReader(reader)), func() []string { return []string{"idle"} })()

	ages := map[string]time.Duration{}
	testutil.Eventually(t, "the first values of the gauge", func() bool {
		var all metricdata.ResourceMetrics
		if reader.Collect(t.Context(), &all) != nil || len(all.ScopeMetrics) == 0 {
			return false
		}

		for _, m := range all.ScopeMetrics[0].Metrics {
			gauge, _ := m.Data.(metricdata.Gauge[float64])
			for _, point := range gauge.DataPoints {
				consumer, _ := point.Attributes.Value("consumer")
				ages[consumer.AsString()] = (time.Duration(point.Value) * time.Second).Round(time.Hour)
			}
		}

		return len(ages) > 0
	})

	return ages
}

func TestC12_OneStatementCountsAllConsumers(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *sql.DB, d dialect.Dialect) {
		odd := `"Zoë\'s" 🧾 ` + strings.Repeat("x", 235)
		names := []string{"billing", "Billing", odd, "idle", "billing"}

		want := map[string]inboxstore.Stored{"billing": backlogOf(1), "Billing": backlogOf(3), odd: backlogOf(2), "idle": {}}
		for name, counts := range want {
			if counts.Dead > 0 {
				fillBacklog(t, uow.New(uow.SQL(db), d), name, int(counts.Dead))
			}
		}

		check := func(c *counter, d dialect.Dialect) {
			store := inboxstore.New(uow.New(c, d))
			got, err := store.StoredByConsumer(t.Context(), names...)
			require.NoError(t, err)
			require.Equal(t, want, got)
			require.Equal(t, map[string]time.Duration{"billing": time.Hour, "Billing": 3 * time.Hour, odd: 2 * time.Hour, "idle": 0}, oldestAges(t, store))
		}

		c := &counter{Beginner: uow.SQL(db)}
		check(c, d)
		require.EqualValues(t, 2, c.statements.Load(), "one for StoredByConsumer, and one for the gauges")

		check(c, withInvalidShortcuts(t, d))

		c.limit = 4
		got, err := inboxstore.New(uow.New(c, d)).StoredByConsumer(t.Context(), names...)
		require.NoError(t, err)

		large := got["Billing"]
		require.GreaterOrEqual(t, large.Waiting, int64(c.limit))
		require.Positive(t, min(large.Accepted, large.Leased))
		require.EqualValues(t, 3, large.Dead)
	})
}

func TestC14_AcceptedMessageUnblocksARetryWithoutCountingTheQueue(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *sql.DB, d dialect.Dialect) {
		c := &counter{Beginner: uow.SQL(db)}
		store := inboxstore.New(uow.New(c, d))
		other := inboxstore.New(uow.New(&counter{Beginner: uow.SQL(db)}, d))
		postpone(t, other, "billing", "waiting", "other key", time.Hour)
		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Poll: never})
		require.NoError(t, err)
		defer func() { require.NoError(t, subscriber.Close()) }()

		messages, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)

		receive := func(id string) *message.Message {
			msg := testutil.Receive(t, "the delivery of "+id, messages)
			require.Equal(t, id, msg.UUID)
			return msg
		}

		// The second message is claimed after the first is finished, whose check finds no due retry.
		for _, id := range []string{"first", "second"} {
			_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope(id, "key")})
			require.NoError(t, err)
			msg := receive(id)

			if id == "second" {
				postpone(t, other, "billing", "blocked", "key", time.Microsecond)
				time.Sleep(5 * time.Millisecond) // the retry becomes due
			}

			msg.Ack()
		}

		receive("blocked").Ack()
		require.Zero(t, c.statements.Load())
	})
}
