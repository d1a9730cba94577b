//go:build matrix

package shards

import (
	"context"
	"database/sql"
	"runtime"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// shard is a migrated database for a router in the test's process.
type shard struct {
	dsn    string
	db     *sql.DB
	work   *uow.UnitOfWork
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
}

func newShard(t *testing.T) *shard {
	s := &shard{dsn: servicetest.PostgresDSN(t)}
	s.db = open(t, s.dsn)
	s.db.SetMaxOpenConns(20)
	s.db.SetMaxIdleConns(20)
	require.NoError(t, migrate.Up(t.Context(), s.db, dialect.Postgres))
	_, err := s.db.ExecContext(t.Context(), "CREATE TABLE charges (order_id text NOT NULL)")
	require.NoError(t, err)

	s.work = uow.New(uow.SQL(s.db), dialect.Postgres)
	s.inbox = inboxstore.New(s.work)
	s.outbox = outboxstore.New(s.work)
	return s
}

// run starts a router with the handler "billing". deliver returns when its message is acked.
func (s *shard) run(t *testing.T, config router.SubscriberConfig, handler message.HandlerFunc) (deliver func(*message.Message)) {
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
	r, err := router.New(router.Config{
		Inbox: s.inbox, Outbox: s.outbox, Publisher: broker, EnableInbox: router.On, EnableOutbox: router.On,
	}, nil)
	require.NoError(t, err)

	r.AddHandler("billing", "orders", router.Configure(broker, config), "receipts", nil, handler)
	testutil.Run(t, r)

	return func(msg *message.Message) { require.NoError(t, broker.Publish("orders", msg)) }
}

func execute(ctx context.Context, statement string) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err == nil {
		_, err = tx.ExecContext(ctx, statement)
	}
	return err
}

// The router's connection is lost once, between the handler's write and the commit of the inbox row.
func TestWritingToAnotherShardDuplicatesEffects(t *testing.T) {
	for name, c := range map[string]struct {
		central bool
		charges int
	}{
		"router on the shard":          {charges: 1},
		"router on a central database": {central: true, charges: 2},
	} {
		t.Run(name, func(t *testing.T) {
			tenant := newShard(t)
			routed := tenant
			if c.central {
				routed = newShard(t)
			}

			first := true
			routed.run(t, router.SubscriberConfig{}, func(msg *message.Message) ([]*message.Message, error) {
				err := tenant.work.Do(msg.Context(), func(ctx context.Context) error {
					return execute(ctx, "INSERT INTO charges VALUES ('1')")
				})
				if first {
					first = false
					assert.Error(t, execute(msg.Context(), "SELECT pg_terminate_backend(pg_backend_pid())"))
				}
				return nil, err
			})(order("acme", "1"))

			testutil.EventuallyEqual(t, "the processed message", 1, func() int {
				return count(t, routed.db, "inbox_messages WHERE state = 'p'")
			}, testutil.Within(wait), testutil.Every(poll))
			require.Equal(t, c.charges, count(t, tenant.db, "charges"))
		})
	}
}

// TestIdleCostPerRouter logs the figures in tests/bench/README.md. Its limits catch only large regressions.
func TestIdleCostPerRouter(t *testing.T) {
	const routers = 10
	observer := open(t, servicetest.PostgresDSN(t))
	goroutines := runtime.NumGoroutine()

	var databases []string
	for range routers {
		s := newShard(t)
		var name string
		require.NoError(t, s.db.QueryRowContext(t.Context(), "SELECT current_database()").Scan(&name))
		databases = append(databases, name)
		s.run(t, router.SubscriberConfig{}, message.PassthroughHandler)
	}

	sample := func() (transactions, connections float64) {
		require.NoError(t, observer.QueryRowContext(t.Context(),
			"SELECT sum(xact_commit + xact_rollback), sum(numbackends) FROM pg_stat_database WHERE datname = ANY($1)", databases,
		).Scan(&transactions, &connections))
		return transactions / routers, connections / routers
	}

	time.Sleep(15 * time.Second) // the server reports the startup's transactions with a delay
	before, _ := sample()
	began := time.Now()
	time.Sleep(time.Minute)
	after, connections := sample()
	rate := (after - before) / time.Since(began).Seconds()
	perRouter := float64(runtime.NumGoroutine()-goroutines) / routers

	t.Logf("per idle router: %.1f connections, %.1f transactions per second, %.0f goroutines", connections, rate, perRouter)
	assert.Positive(t, rate)
	assert.Less(t, rate, 10.0)
	assert.Less(t, connections, 10.0)
	assert.Less(t, perRouter, 50.0)
}
