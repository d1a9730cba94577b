//go:build extended

package health

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	connhealth "github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The database freezes during the handler's statement, in the message's only attempt and only try.
func TestA19_TimeoutDuringAnOutageUsesNoAttempt(t *testing.T) {
	t.Parallel()

	for _, driver := range []fixture.Driver{fixture.PQPrepared, fixture.PgxStdlib, fixture.PgxNative} {
		t.Run(driver.Name, func(t *testing.T) {
			t.Parallel()

			db, dsn := fixture.OpenPostgresDSN(t)
			proxy, throughProxy := proxytest.NewURL(t, dsn)
			pool := driver.Open(t, throughProxy, 6)
			store := inboxstore.New(pool.Work)

			thawed := make(chan struct{})
			freezeUntilAfter := func(ctx context.Context) {
				assert.NoError(t, proxy.Proxy.Hurt("latency", "downstream", map[string]any{"latency": 30_000}))
				context.AfterFunc(ctx, func() {
					defer close(thawed)
					time.Sleep(2 * connhealth.Timeout) // the outage continues
					proxy.Heal()
				})
			}

			r, err := router.New(router.Config{Inbox: store, Retry: router.Retry{Tries: 1, MaxAttempts: 1}}, testlog.New())
			require.NoError(t, err)
			r.AddMiddleware(builtin.Timeout(3 * time.Second))

			var firstRun sync.Once
			r.AddConsumerHandler("billing", "payments", fake.NewPartition("a"), func(msg *message.Message) error {
				firstRun.Do(func() { freezeUntilAfter(msg.Context()) })
				return pool.Effect(msg.Context(), "billing", msg.UUID)
			})
			testutil.Run(t, r)

			testutil.Receive(t, "the end of the outage", thawed, patiently)

			fixture.AwaitEffects(t, db, "billing", 1)
			fixture.RequireRows(t, db, "inbox_stored", 0)
		})
	}
}

// The pool keeps working after a change of password, although the server rejects new connections.
func TestB6_TimeoutCountsWhileNewConnectionsAreRejected(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	role, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	pool := open(t, "postgres", roleDSN)
	keepOpen(t, pool, 6)
	store := inboxstore.New(uow.New(uow.SQL(pool), dialect.Postgres))

	r, err := router.New(router.Config{Inbox: store, Retry: router.Retry{Tries: 1, MaxAttempts: 1}}, testlog.New())
	require.NoError(t, err)
	r.AddMiddleware(builtin.Timeout(time.Second))
	r.AddConsumerHandler("billing", "payments", fake.NewPartition("a"), func(msg *message.Message) error {
		_, err := db.Exec("ALTER ROLE " + role + " NOLOGIN")
		assert.NoError(t, err)

		<-msg.Context().Done()
		return msg.Context().Err()
	})
	run(t, r)

	testutil.EventuallyNoError(t, "the dead message", func() error {
		dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
		if err != nil {
			return err
		}
		if len(dead) != 1 {
			return fmt.Errorf("%d messages are dead", len(dead))
		}
		return nil
	}, patiently)
}

// keepOpen leaves n idle connections in the pool.
func keepOpen(t *testing.T, pool *sql.DB, n int) {
	pool.SetMaxIdleConns(n)

	for range n {
		conn, err := pool.Conn(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
	}
}
