//go:build extended

package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// purgeKind is a kind of expired rows. Its values are SQL, in which N is the row's number and AT its time.
type purgeKind struct{ name, table, columns, values string }

var purgeKinds = []purgeKind{
	{"processed", "inbox_messages", "consumer, message_id, idempotency_key, recorded_at", "'billing', N, N, AT"},
	{"failures", "inbox_failures", "consumer, message_id, topic, attempts, last_error, last_failed_at", "'billing', N, 't', 1, 'e', AT"},
	{"stored", "inbox_stored", "seq, consumer, " + finishedColumns, "N, 'billing', 't', N, '', '{}', 'processed', NULL, AT, AT"},
	{"dead", "inbox_stored", "seq, consumer, " + finishedColumns, "N, 'billing', 't', N, '', '{}', 'dead', 'e', AT, AT"},
	{"forwarded", "outbox_messages", "seq, " + finishedColumns, "N, 't', N, '', '{}', 'forwarded', NULL, AT, AT"},
	{"dead outbox", "outbox_messages", "seq, " + finishedColumns, "N, 't', N, '', '{}', 'dead', 'e', AT, AT"},
}

const finishedColumns = "topic, message_id, payload, metadata, state, last_error, due_at, finished_at"

// purgeBench retains all rows for an hour.
type purgeBench struct {
	t       *testing.T
	db      *sql.DB
	dialect dialect.Dialect
	now     time.Time
	in      *inboxstore.Store
	out     *outboxstore.Store
}

func newPurgeBench(t *testing.T, db *sql.DB, d dialect.Dialect) *purgeBench {
	work := uow.New(uow.SQL(db), d)
	return &purgeBench{t, db, d, time.Now(), inboxstore.New(work), outboxstore.New(work)}
}

// onEveryDatabase calls fn once per database. Each call of fresh empties the tables and returns new stores.
func onEveryDatabase(t *testing.T, fn func(t *testing.T, fresh func() *purgeBench)) {
	t.Parallel()

	run := func(name string, d dialect.Dialect, open func(*testing.T) *sql.DB) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			db := open(t)
			fn(t, func() *purgeBench {
				b := newPurgeBench(t, db, d)
				for _, kind := range purgeKinds {
					b.exec("DELETE FROM " + kind.table)
				}
				return b
			})
		})
	}

	for _, d := range fixture.Databases {
		run(d.Name, d.Dialect, func(t *testing.T) *sql.DB { return d.Open(t).DB })
	}

	run("mysql", dialect.MySQL, func(t *testing.T) *sql.DB {
		db, err := mysqluow.Open(servicetest.MySQLDSN(t))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
		return db
	})
}

func (b *purgeBench) exec(statement string) {
	b.t.Helper()
	_, err := b.db.Exec(statement)
	require.NoError(b.t, err)
}

func (b *purgeBench) number(query string) (n int64) {
	b.t.Helper()
	require.NoError(b.t, b.db.QueryRow(query).Scan(&n))
	return n
}

func (b *purgeBench) rows(kind purgeKind) int64 {
	return b.number("SELECT count(*) FROM " + kind.table)
}

// add inserts the rows first to last. Row n has the given age minus n steps.
func (b *purgeBench) add(kind purgeKind, first, last int, age, step time.Duration) {
	b.t.Helper()
	var rows []string
	for n := first; n <= last; n++ {
		at := b.now.Add(time.Duration(n)*step - age)
		text := fmt.Sprint(at.UnixMicro())
		if b.dialect.Name == dialect.Postgres.Name {
			text = "'" + at.Format("2006-01-02 15:04:05.999999-07:00") + "'"
		}
		rows = append(rows, "("+strings.NewReplacer("NULL", "NULL", "N", fmt.Sprintf("'%d'", n), "AT", text).Replace(kind.values)+")")
	}

	b.exec(fmt.Sprintf("INSERT INTO %s (%s) VALUES %s", kind.table, kind.columns, strings.Join(rows, ", ")))
}

// protect adds a recent dead message that needs the inbox row n.
func (b *purgeBench) protect(first, last int) {
	b.add(purgeKind{
		table: "inbox_stored", columns: "seq, idempotency_key, consumer, " + finishedColumns,
		values: "N, N, 'shop/billing', 't', N, '', '{}', 'dead', 'e', AT, AT",
	}, first, last, 0, 0)
}

func (b *purgeBench) purge(kind purgeKind, limit int) (n int64) {
	b.t.Helper()
	var err error
	if kind.table == "outbox_messages" {
		n, err = b.out.Purge(b.t.Context(), outboxstore.PurgePolicy{Forwarded: time.Hour, Dead: time.Hour, Chunk: limit})
	} else {
		n, err = b.in.Purge(b.t.Context(), inboxstore.Retention{Processed: time.Hour, Stored: time.Hour, Dead: time.Hour}, limit)
	}
	require.NoError(b.t, err)

	return n
}

func (b *purgeBench) drain(kind purgeKind, limit int) {
	b.t.Helper()
	for b.purge(kind, limit) >= int64(limit) {
		continue
	}
}

func (b *purgeBench) lag(kind purgeKind) time.Duration {
	b.t.Helper()
	probe := storeapi.InboxOf(b.in).PurgeLag()
	if kind.table == "outbox_messages" {
		probe = storeapi.OutboxOf(b.out).PurgeLag
	}

	lag, err := probe.WithRetention(purge.Retention{Processed: time.Hour, Stored: time.Hour, Forwarded: time.Hour, Dead: time.Hour})(b.t.Context())
	require.NoError(b.t, err)
	return lag.Round(time.Hour)
}

func TestA18_C11_PurgeDeletesRowsBehindItsCursor(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, fresh func() *purgeBench) {
		for _, kind := range purgeKinds {
			for _, step := range []time.Duration{time.Microsecond, 0} {
				b := fresh()
				b.add(kind, 11, 18, 2*time.Hour, step)
				b.add(kind, 20, 20, 0, 0)
				require.EqualValues(t, 3, b.purge(kind, 3), kind.name)

				b.add(kind, 1, 4, 3*time.Hour, step) // backdated, or committed late
				require.EqualValues(t, 3, b.purge(kind, 3), kind.name)
				require.EqualValues(t, 3, b.purge(kind, 3), "%s: the limit also covers the rows behind the cursor", kind.name)

				b.drain(kind, 3)
				require.EqualValues(t, 1, b.rows(kind), kind.name)
			}
		}
	})
}

func TestA18_PurgeReturnsToProtectedAndLockedRows(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, fresh func() *purgeBench) {
		b := fresh()
		kind := purgeKinds[0]
		b.add(kind, 1, 12, 2*time.Hour, time.Second)
		b.protect(1, 2)

		unlock := func() error { return nil }
		if b.dialect.Name != dialect.SQLite.Name {
			tx, err := b.db.Begin()
			require.NoError(t, err)
			defer tx.Rollback() //nolint:errcheck // the test has ended it, unless the test failed
			_, err = tx.Exec("UPDATE inbox_messages SET tenant_id = 't' WHERE consumer = 'billing' AND message_id = '3'")
			require.NoError(t, err)
			unlock = tx.Rollback
		}

		require.EqualValues(t, 3, b.purge(kind, 3))
		require.NoError(t, unlock())
		b.exec("DELETE FROM inbox_stored WHERE seq = 1")
		require.EqualValues(t, 3, b.purge(kind, 3))
		require.EqualValues(t, 1, b.number("SELECT count(*) FROM inbox_messages WHERE message_id = '1'"), "the chunk starts at the cursor")

		b.drain(kind, 3)
		require.EqualValues(t, 1, b.rows(kind))
		require.EqualValues(t, 2, b.number("SELECT message_id FROM inbox_messages"))
	})
}

func TestA18_C11_PurgeLagIsThatOfTheOldestDeletableRow(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, fresh func() *purgeBench) {
		for _, kind := range purgeKinds {
			b := fresh()
			b.add(kind, 10, 10, 0, 0)

			if kind.name == "processed" {
				b.add(kind, 7, 8, 50*time.Hour, 0)
				b.protect(7, 8)
			}

			require.Zero(t, b.lag(kind), kind.name)
			b.add(kind, 1, 2, 10*time.Hour, 3*time.Hour)
			require.Equal(t, 6*time.Hour, b.lag(kind), kind.name)

			b.purge(kind, 1)
			require.Equal(t, 3*time.Hour, b.lag(kind), kind.name)

			b.drain(kind, 1)
			require.Zero(t, b.lag(kind), kind.name)
		}
	})
}

func TestA18_C11_RouterReportsPurgeLag(t *testing.T) {
	t.Parallel()

	b := newPurgeBench(t, fixture.OpenSQLite(t).DB, dialect.SQLite)
	b.add(purgeKinds[0], 1, 1, (35*24+2)*time.Hour, 0)
	b.add(purgeKinds[4], 1, 1, (24+3)*time.Hour, 0)
	reader := sdkmetric.NewManualReader()
	type wrapper struct{ router.Inbox }
	r, err := router.New(router.Config{Inbox: wrapper{b.in}, Outbox: b.out, MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))}, nil)
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)
	defer func() {
		cancel()
		require.NoError(t, running.Wait())
	}()

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		var all metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(ctx, &all))

		hours := map[string]int{}
		for _, scope := range all.ScopeMetrics {
			for _, m := range scope.Metrics {
				if gauge, ok := m.Data.(metricdata.Gauge[float64]); ok && strings.HasSuffix(m.Name, "purge_lag") {
					hours[m.Name] = int(gauge.DataPoints[0].Value/3600 + 0.5)
				}
			}
		}

		require.Equal(t, map[string]int{"watermill_inbox.purge_lag": 2, "watermill_inbox.outbox.purge_lag": 3}, hours)
	}, time.Minute, 10*time.Millisecond)
}
