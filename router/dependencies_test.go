package router_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	changed "github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/ThreeDotsLabs/watermill"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/ThreeDotsLabs/watermill/components/delay"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/go-sql-driver/mysql"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/lib/pq"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// rejectingDriver opens connections on which every statement fails.
type rejectingDriver struct {
	driver.Conn // the connection that it appears to wrap
	err         error
}

func (d rejectingDriver) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (d rejectingDriver) Prepare(string) (driver.Stmt, error)          { return nil, d.err }
func (d rejectingDriver) Begin() (driver.Tx, error)                    { return nil, d.err }
func (rejectingDriver) Driver() driver.Driver                          { return nil }
func (rejectingDriver) Close() error                                   { return nil }

func (d rejectingDriver) unitOfWork(t *testing.T, sqlDialect dialect.Dialect) *uow.UnitOfWork {
	db := sql.OpenDB(d)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return uow.New(uow.SQL(db), sqlDialect)
}

func TestA27_StrictRejectsChangedDependencies(t *testing.T) {
	changedMySQL := rejectingDriver{err: &mysql.MySQLError{Text: "Error 1054: Unknown column"}}.unitOfWork(t,
		dialect.MySQL)
	changedPQ := rejectingDriver{Conn: &pq.Conn{}, err: errPlanned}.unitOfWork(t, dialect.Postgres)

	for name, c := range map[string]struct {
		work  *uow.UnitOfWork
		pool  any
		slog  bool
		cause string // "" if the router starts
	}{
		"MySQL error":       {work: changedMySQL, cause: "field Number"},
		"pq connection":     {work: changedPQ, cause: "no field c"},
		"connector renamed": {work: testdb.New(t).Work, pool: &struct{}{}, cause: "no field connector"},
		"connector type": {
			work:  testdb.New(t).Work,
			pool:  &struct{ connector *int }{},
			cause: "not a driver.Connector",
		},
		"slog adapter":            {work: testdb.New(t).Work, slog: true, cause: "slog.Logger"},
		"notifications off":       {work: changedPQ.WithoutNotifications(), cause: "half-open"},
		"unknown MySQL driver":    {work: rejectingDriver{err: errPlanned}.unitOfWork(t, dialect.MySQL)},
		"unknown Postgres driver": {work: rejectingDriver{err: errPlanned}.unitOfWork(t, dialect.Postgres)},
	} {
		t.Run(name, func(t *testing.T) {
			if c.pool != nil {
				defer func(original any) { *router.SamplePool = original }(*router.SamplePool)
				*router.SamplePool = c.pool
			}

			b := prepareBench(t)
			var logger watermill.LoggerAdapter = b.log
			if c.slog {
				logger = &changed.SlogLoggerAdapter{LoggerAdapter: b.log}
			}

			var err error
			b.Router, err = router.New(router.Config{UnitOfWork: c.work, Strict: true}, logger)
			require.NoError(t, err)

			if c.cause == "" {
				b.requireStartup(t)

				require.NotContains(t, b.log.String(), "dependency_unreadable")
				return
			}

			require.ErrorContains(t, b.failedStartup(t), "Strict rejects dependency_unreadable")
			require.True(t, b.log.Has("error", "WARNING: a dependency", c.cause), b.log.String())
		})
	}
}

func TestC5_ChangedDelayPublisherPublishesNothingEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		add := func(b *bench) *bench {
			runs := 0
			b.AddHandler("h", "in", b.subscriber(), "out", delay.Publisher{Publisher: b.broker},
				func(msg *message.Message) ([]*message.Message, error) {
					runs++
					if runs == 1 {
						return message.Messages{message.NewMessage("early", nil)}, nil
					}
					return message.Messages{delayedMessage(msg.Context(), "delayed", 2*time.Hour)}, nil
				})

			return b
		}

		b := add(newBench(t, func(c *router.Config) { c.Retry.Tries = 2 }))
		require.Equal(t, map[string]int{"delayed": 2}, b.delayHours(t, message.NewMessage("in", nil)))
		require.Equal(t, 1, b.log.Count("error", "dependency_unreadable", "PublisherConfig"))

		rejecting := add(newBench(t, strict()))
		require.ErrorContains(t, rejecting.failedStartup(t), "dependency_unreadable")
	})
}

// replace sets a variable until the test ends.
func replace[T any](t *testing.T, variable *T, value T) {
	original := *variable
	t.Cleanup(func() { *variable = original })
	*variable = value
}

// Package introspect tests the safe answers of these probes.
func TestA27_StrictRejectsAChangedRouterTransactionOrContext(t *testing.T) {
	replace[any](t, router.SampleTx, &struct{ pool *sql.DB }{})
	replace(t, router.EmbeddedRouter, func(*router.Router) any { return &struct{ chain []any }{} })
	replace(t, &introspect.CheckContexts, func() error { return fmt.Errorf("context is %w", introspect.ErrUnreadable) })

	b := newBench(t, strict())
	b.AddHandler("h", "in", b.subscriber(), "out", b.broker, message.PassthroughHandler)

	err := b.failedStartup(t)
	for _, cause := range []string{"no field db", "no field middlewares", "context is unreadable"} {
		require.ErrorContains(t, err, cause)
		require.True(t, b.log.Has("error", "event=dependency_unreadable", cause), b.log)
	}
}
