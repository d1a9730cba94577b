//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// slowQuery takes 3 s, which outlasts the timeouts and the lock waits of the test below.
const slowQuery = `WITH RECURSIVE steps (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM steps WHERE n < 30)
	SELECT SUM(SLEEP(0.1)) FROM steps`

// proxiedSocket hides its address, so mysqluow cannot prove that a session is its own, as behind a proxy.
type proxiedSocket struct{ net.Conn }

func (proxiedSocket) LocalAddr() net.Addr { return &net.UnixAddr{} }

func TestB6_SlowStatementCountsIfItsSessionCannotBeKilled(t *testing.T) {
	timeout := builtin.Timeout(500 * time.Millisecond)
	retry := builtin.Retry{MaxRetries: 1, InitialInterval: 10 * time.Millisecond, ResetContextOnRetry: true}

	for name, test := range map[string]struct {
		tries       int
		middlewares []message.HandlerMiddleware
		ownTimeout  bool // the handler limits the statement itself
		accepted    bool
		slowOnce    bool // the second run succeeds
	}{
		"default tries":    {middlewares: []message.HandlerMiddleware{timeout}},
		"behind Retry":     {tries: 1, middlewares: []message.HandlerMiddleware{retry.Middleware, timeout}},
		"one try":          {tries: 1, middlewares: []message.HandlerMiddleware{timeout}},
		"own timeout":      {ownTimeout: true},
		"slow only once":   {slowOnce: true, middlewares: []message.HandlerMiddleware{timeout}},
		"accepted message": {accepted: true, middlewares: []message.HandlerMiddleware{timeout}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dsn := servicetest.MySQLDSN(t) + "?innodb_lock_wait_timeout=1&interpolateParams=true"
			db := openWithDialer(t, dsn, func(_ context.Context, socket net.Conn) (net.Conn, error) { return proxiedSocket{socket}, nil })
			db.SetMaxOpenConns(6)
			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
			store := inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL))

			partition := fake.NewPartition("slow")
			if test.accepted {
				partition = fake.NewPartition()
				slow := outboxstore.Envelope{Message: message.NewMessage("slow", nil)}
				_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: slow})
				require.NoError(t, err)
			}

			r, err := router.New(router.Config{Inbox: store, Retry: router.Retry{Tries: test.tries, MaxAttempts: 1}}, testlog.New())
			require.NoError(t, err)
			r.AddMiddleware(test.middlewares...)

			var runs atomic.Int32
			r.AddConsumerHandler("billing", "payments", partition, func(msg *message.Message) error {
				if runs.Add(1) > 1 && test.slowOnce {
					return nil
				}

				ctx := msg.Context()
				if test.ownTimeout {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, 500*time.Millisecond)
					defer cancel()
				}

				tx, err := uow.Tx[*sql.Tx](ctx)
				if err != nil {
					return err
				}
				_, err = tx.ExecContext(ctx, slowQuery)
				return err
			})

			stop := testutil.Run(t, r)
			defer stop()

			if test.slowOnce {
				testutil.EventuallyNoError(t, "the processing of the slow message", func() error {
					processed, err := inboxtest.Protocol(store).Seen(t.Context(), inbox.Key{Consumer: "billing", MessageID: "slow"})
					if err == nil && !processed {
						return fmt.Errorf("it is unprocessed after %d runs", runs.Load())
					}
					return err
				}, testutil.Every(50*time.Millisecond))
				return
			}

			testutil.EventuallyNoError(t, "one dead message", func() error {
				dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
				if err == nil && len(dead) != 1 {
					return fmt.Errorf("got %d after %d runs", len(dead), runs.Load())
				}
				return err
			}, testutil.Every(50*time.Millisecond))
			require.LessOrEqual(t, runs.Load(), int32(3), "the message has had more than one attempt")
		})
	}
}
