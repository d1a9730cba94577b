package middleware_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		// Watermill's Deduplicator, used in an example, starts a goroutine that cannot be stopped.
		goleak.IgnoreAnyFunction("github.com/ThreeDotsLabs/watermill/message/router/middleware.(*mapExpiringKeyRepository).cleanOutLoop"))
}

// longWait is the timeout for expected events. Like SQLite's busy timeout, it is long because a loaded machine can
// stall for seconds.
const longWait = time.Minute

var errPlanned = errors.New("planned failure")

// bench is a test database with a recording logger and a metric reader. Tests that depend on the library's short
// timeouts, for releasing a lease or checking a commit, use synctest: its clock does not advance during database
// calls.
type bench struct {
	db     *sql.DB
	work   *uow.UnitOfWork
	store  *inboxstore.Store
	log    *testlog.Logger
	reader *sdkmetric.ManualReader
	cfg    middleware.InboxConfig
	uowCfg middleware.UnitOfWorkConfig

	// Settings of withLease.
	lease  time.Duration
	outbox middleware.Collector // optional
}

// benchTemplate has the library's tables, and a table for the handlers' writes.
var benchTemplate = testutil.SQLiteTemplate{WAL: true, Prepare: func(db *sql.DB) error {
	if err := migrate.Up(context.Background(), db, dialect.SQLite); err != nil {
		return err
	}

	_, err := db.Exec(`CREATE TABLE effects (name text NOT NULL)`)
	return err
}}

func newBench(t testing.TB) *bench {
	db, err := sql.Open("sqlite", "file:"+benchTemplate.Copy(t)+
		"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
	require.NoError(t, err)

	t.Cleanup(func() {
		testutil.RequireIdle(t, db)
		require.NoError(t, db.Close())
	})

	b := &bench{db: db, log: testlog.New(), reader: sdkmetric.NewManualReader(), lease: time.Minute}
	b.useDriver(uow.SQL(db))
	b.cfg = middleware.InboxConfig{
		Logger:        b.log,
		MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(b.reader)),
	}
	b.uowCfg = middleware.UnitOfWorkConfig{Logger: b.log, WaitInitial: time.Millisecond, WaitMax: 2 * time.Millisecond}

	return b
}

// useDriver rebuilds the unit of work and the store on beginner.
func (b *bench) useDriver(beginner uow.Beginner) {
	b.work = uow.New(beginner, dialect.SQLite)
	b.store = inboxstore.New(b.work)
}

// withInbox wraps handler in UnitOfWork and Inbox. It sets a default consumer name, because there is no router to
// supply it.
func (b *bench) withInbox(handler message.HandlerFunc) message.HandlerFunc {
	if b.cfg.Consumer == nil {
		b.cfg.Consumer = consumerNamed("consumer")
	}
	return middleware.UnitOfWork(b.work, b.uowCfg)(middleware.Inbox(b.store, b.cfg)(handler))
}

// fullChain returns a middleware.Chain that uses the bench's database, logger and metrics.
func (b *bench) fullChain(t *testing.T, change ...func(*middleware.ChainConfig)) []message.HandlerMiddleware {
	cfg := middleware.ChainConfig{
		InboxConfig: b.cfg,
		Inbox:       b.store,
		Transaction: b.uowCfg,
		Retry:       middleware.RetryConfig{Interval: time.Millisecond},
	}
	for _, c := range change {
		c(&cfg)
	}

	chain, err := middleware.Chain(cfg)
	require.NoError(t, err)
	return chain
}

// writeEffect inserts the message's ID into the effects table, in the message's transaction.
func writeEffect(msg *message.Message) error {
	tx, err := uow.Tx[*sql.Tx](msg.Context())
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(msg.Context(), `INSERT INTO effects (name) VALUES (?)`, msg.UUID)
	return err
}

// requireEffects checks that exactly the named messages took effect, in order, and that each has a processed inbox row.
func (b *bench) requireEffects(t *testing.T, names ...string) {
	t.Helper()
	require.Equal(t, names, b.column(t, `SELECT name FROM effects ORDER BY rowid`))
	rows := b.column(t, `SELECT message_id FROM inbox_messages WHERE state = 'p'`)
	require.ElementsMatch(t, names, rows, "inbox rows")
}

// column returns the values of a query that selects one column.
func (b *bench) column(t *testing.T, query string) (column []string) {
	t.Helper()

	rows, err := b.db.QueryContext(context.Background(), query)
	require.NoError(t, err)
	defer rows.Close()

	for rows.Next() {
		var value string
		require.NoError(t, rows.Scan(&value))
		column = append(column, value)
	}

	require.NoError(t, rows.Err())
	return column
}

// requireCounts checks the nonzero counters of consumer.
func (b *bench) requireCounts(t *testing.T, consumer string, want map[string]int64) {
	t.Helper()

	var data metricdata.ResourceMetrics
	require.NoError(t, b.reader.Collect(t.Context(), &data))

	got := map[string]int64{}
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			sum, _ := m.Data.(metricdata.Sum[int64]) // empty for duration histograms
			for _, point := range sum.DataPoints {
				if name, _ := point.Attributes.Value("consumer"); name.AsString() == consumer && point.Value != 0 {
					got[m.Name] += point.Value
				}
			}
		}
	}

	require.Equal(t, want, got)
}

// source is a subscriber that tests feed through deliver. It never redelivers automatically.
type source struct{ fake.Subscription }

func newSource() *source { return &source{make(fake.Subscription)} }

// startRouter runs a plain router with one handler, named "consumer", behind the middlewares given,
// outermost first.
func startRouter(t *testing.T, handler message.NoPublishHandlerFunc, chain ...message.HandlerMiddleware) *source {
	r, err := message.NewRouter(message.RouterConfig{CloseTimeout: longWait}, nil)
	require.NoError(t, err)

	s := newSource()
	r.AddMiddleware(chain...)
	r.AddNoPublisherHandler("consumer", "topic", s, handler)
	testutil.Run(t, r)

	return s
}

// deliver sends a message to the router and reports whether it was acked.
func (s *source) deliver(t *testing.T, msg *message.Message) (acked bool) {
	t.Helper()

	s.Subscription <- msg

	select {
	case <-msg.Acked():
		return true
	case <-msg.Nacked():
		return false
	case <-time.After(longWait):
		t.Fatalf("waited %s for the ack or nack of message %q", longWait, msg.UUID)
		return false
	}
}

// requireAcked delivers a message with an empty payload, and expects its ack.
func (s *source) requireAcked(t *testing.T, id string, msgAndArgs ...any) {
	t.Helper()
	require.True(t, s.deliver(t, message.NewMessage(id, []byte{})), msgAndArgs...)
}

// requireNacked delivers a message with an empty payload, and expects its nack.
func (s *source) requireNacked(t *testing.T, id string, msgAndArgs ...any) {
	t.Helper()
	require.False(t, s.deliver(t, message.NewMessage(id, []byte{})), msgAndArgs...)
}

// call passes a message directly to handler, without a router.
func call(t *testing.T, handler message.HandlerFunc, id string) error {
	t.Helper()
	msg := message.NewMessageWithContext(t.Context(), id, []byte("{}"))
	produced, err := handler(msg)
	require.Equal(t, t.Context(), msg.Context(), "the message's context was not put back")
	require.Empty(t, produced)
	return err
}

// withoutOutput adapts a handler that returns no messages.
func withoutOutput(handler message.NoPublishHandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) { return nil, handler(msg) }
}

// returning returns a handler that only returns err, which may be nil.
func returning(err error) message.HandlerFunc {
	return func(*message.Message) ([]*message.Message, error) { return nil, err }
}

// mustNotRun returns a handler that fails the test.
func mustNotRun(t *testing.T) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		t.Errorf("the handler ran for message %q", msg.UUID)
		return nil
	}
}

// consumerNamed returns a Consumer function for handlers that run without a router.
func consumerNamed(name string) func(*message.Message) string {
	return func(*message.Message) string { return name }
}

var fixedConsumer = middleware.InboxConfig{Consumer: consumerNamed("consumer")}

// closeAtCleanup waits for the subscriber to release its connections. Watermill's Router.Close does not wait for that.
func closeAtCleanup(t *testing.T, subscriber message.Subscriber) {
	t.Cleanup(func() { require.NoError(t, subscriber.Close()) })
}
