// Package stagetest has the fixtures that the tests of package middleware and of the packages in internal/stage share.
package stagetest

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Bench is a test database with a recording logger and a metric reader. Tests that depend on the library's short
// timeouts, for releasing a lease or checking a commit, use synctest: its clock does not advance during database
// calls.
type Bench struct {
	DB       *sql.DB
	Work     *uow.UnitOfWork
	Store    *inboxstore.Store
	Log      *testlog.Logger
	reader   *sdkmetric.ManualReader
	Config   middleware.InboxConfig
	TxConfig middleware.UnitOfWorkConfig

	// Settings of WithLease.
	Lease  time.Duration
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

// NewBench returns a bench whose database is closed when the test ends. The test must import the driver "sqlite".
func NewBench(t testing.TB) *Bench {
	db, err := sql.Open("sqlite", "file:"+benchTemplate.Copy(t)+
		"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
	require.NoError(t, err)

	t.Cleanup(func() {
		testutil.RequireIdle(t, db)
		require.NoError(t, db.Close())
	})

	b := &Bench{DB: db, Log: testlog.New(), reader: sdkmetric.NewManualReader(), Lease: time.Minute}
	b.UseDriver(uow.SQL(db))
	b.Config = middleware.InboxConfig{
		Logger:        b.Log,
		MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(b.reader)),
	}
	b.TxConfig = middleware.UnitOfWorkConfig{Logger: b.Log, WaitInitial: time.Millisecond, WaitMax: 2 * time.Millisecond}

	return b
}

// UseDriver rebuilds the unit of work and the store on beginner.
func (b *Bench) UseDriver(beginner uow.Beginner) {
	b.Work = uow.New(beginner, dialect.SQLite)
	b.Store = inboxstore.New(b.Work)
}

// WithInbox wraps handler in UnitOfWork and Inbox. It sets a default consumer name, because there is no router to
// supply it.
func (b *Bench) WithInbox(handler message.HandlerFunc) message.HandlerFunc {
	if b.Config.Consumer == nil {
		b.Config.Consumer = ConsumerNamed("consumer")
	}
	return middleware.UnitOfWork(b.Work, b.TxConfig)(middleware.Inbox(b.Store, b.Config)(handler))
}

// FullChain returns a middleware.Chain that uses the bench's database, logger and metrics.
func (b *Bench) FullChain(t *testing.T, change ...func(*middleware.ChainConfig)) []message.HandlerMiddleware {
	cfg := middleware.ChainConfig{
		InboxConfig: b.Config,
		Inbox:       b.Store,
		Transaction: b.TxConfig,
		Retry:       middleware.RetryConfig{Interval: time.Millisecond},
	}
	for _, c := range change {
		c(&cfg)
	}

	chain, err := middleware.Chain(cfg)
	require.NoError(t, err)
	return chain
}

// WriteEffect inserts the message's ID into the effects table, in the message's transaction.
func WriteEffect(msg *message.Message) error {
	tx, err := uow.Tx[*sql.Tx](msg.Context())
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(msg.Context(), `INSERT INTO effects (name) VALUES (?)`, msg.UUID)
	return err
}
