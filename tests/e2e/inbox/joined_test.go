//go:build extended

package inbox_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// joinedTrouble is a way for a handler's first attempt to fail after writing its effect.
type joinedTrouble struct {
	name     string
	deadline time.Duration
	do       func(ctx context.Context, tx *sql.Tx) error
	// fresh is true if the failure destroys the transaction, so that the retry needs a new one.
	fresh bool
}

var joinedTroubles = []joinedTrouble{
	{"fails", time.Minute, func(context.Context, *sql.Tx) error { return fixture.ErrPlanned }, false},
	{"panics", time.Minute, func(context.Context, *sql.Tx) error { panic("planned") }, false},
	{"bad statement", time.Minute, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO no_such_table VALUES (1)`)
		return err
	}, false},
	{"bad statement, its error swallowed", time.Minute, func(ctx context.Context, tx *sql.Tx) error {
		_, _ = tx.ExecContext(ctx, `INSERT INTO no_such_table VALUES (1)`)
		return nil
	}, false},
	{"bad statement, then fails for the same reason", time.Minute, func(ctx context.Context, tx *sql.Tx) error {
		_, _ = tx.ExecContext(ctx, `INSERT INTO no_such_table VALUES (1)`)
		_, err := tx.ExecContext(ctx, fixture.InsertOneEffect, "joined", "more")
		return err
	}, false},
	{"waits until its context ends", 2 * time.Second, func(ctx context.Context, _ *sql.Tx) error {
		<-ctx.Done()
		return ctx.Err()
	}, false},
	{"waits until its context ends and says nothing", 2 * time.Second, func(ctx context.Context, _ *sql.Tx) error {
		<-ctx.Done()
		return nil
	}, false},
	{"its context ends within a statement", 2 * time.Second, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `SELECT pg_sleep(60)`)
		return err
	}, true},
	{"goes on writing past its deadline", 2 * time.Second, func(_ context.Context, tx *sql.Tx) error {
		for {
			// Keep writing until the transaction is ended from outside.
			if _, err := tx.Exec(`UPDATE effects SET consumer = consumer`); err != nil {
				return nil
			}
			time.Sleep(time.Millisecond) // simulates a handler that ignores its context
		}
	}, true},
	{"rolls the transaction back", time.Minute, func(_ context.Context, tx *sql.Tx) error { return tx.Rollback() }, true},
	{"rolls the transaction back by SQL", time.Minute, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `ROLLBACK`)
		return err
	}, true},
	{"loses its connection", time.Minute, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `SELECT pg_terminate_backend(pg_backend_pid())`)
		return err
	}, true},
}

// A16: however a handler fails in watermill-sql's transaction, its message and the rest of the batch each have exactly
// one effect. The handler is never retried in an aborted transaction.
func TestA16_JoinedHandlerHasOneEffect(t *testing.T) {
	t.Parallel()

	for _, trouble := range joinedTroubles {
		t.Run(trouble.name, func(t *testing.T) {
			fresh, log := joinedWith(t, trouble)
			// Retry, because a half-second stall on a busy machine can miss the short deadline.
			for tries := 1; fresh && !trouble.fresh && trouble.deadline < time.Minute && tries < 5; tries++ {
				fresh, log = joinedWith(t, trouble)
			}
			require.Equal(t, trouble.fresh, fresh, "%s", log)
		})
	}
}

// joinedWith runs a handler with the given failure and checks the effects. It reports whether the
// retry needed a new transaction.
func joinedWith(t *testing.T, trouble joinedTrouble) (fresh bool, log *testlog.Logger) {
	s := newJoinedSite(t, trouble.deadline)
	s.publish(t, 3)
	s.run(t, router.Config{}, func(r *router.Router, joining message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", joining, s.handler(trouble.do))
	})
	s.awaitOffset(t, 3)

	fixture.RequireOnce(t, s.db, "joined", 3)
	require.Equal(t, 3, fixture.Effects(t, s.db, "joined"))

	if trouble.deadline == time.Minute {
		require.EqualValues(t, 2, s.runs.Load(), "runs for the message in trouble")
	}

	return s.log.Has("info", "joined transaction", "in a new transaction") || s.log.Has("error", "event=handler_ignores_cancellation"), s.log
}

// A16 (control): without a joined unit of work, the writes of failed attempts are committed with
// watermill-sql's transaction.
func TestA16_WithoutJoiningFailedRunsLeaveTheirWrites(t *testing.T) {
	for _, trouble := range joinedTroubles {
		if trouble.name != "fails" && trouble.name != "waits until its context ends" {
			continue
		}

		t.Run(trouble.name, func(t *testing.T) {
			s := newJoinedSite(t, trouble.deadline)
			s.publish(t, 3)
			s.runPlain(t, trouble.do)
			s.awaitOffset(t, 3)
			require.Greater(t, fixture.Effects(t, s.db, "joined"), 3, "3 messages, and the failed run's")
		})
	}
}

// A16 (control): without a joined unit of work, watermill-sql keeps redelivering into an aborted
// transaction until the ack deadline.
func TestA16_WithoutJoiningADeadTransactionIsDeliveredInto(t *testing.T) {
	s := newJoinedSite(t, time.Second)
	s.publish(t, 3)

	refused := 0
	s.runPlain(t, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO no_such_table VALUES (1)`)
		for range 10 { // these fail even if the deadline passes meanwhile
			if _, again := tx.Exec(fixture.InsertOneEffect, "joined", fixture.ID(1)); again != nil {
				refused++
			}
		}
		return err
	})

	s.awaitOffset(t, 3)
	require.Equal(t, 10, refused, "each further statement failed")
}

// A9, A16: a handler that commits the joined transaction also commits the inbox row, so the redelivery is skipped. If
// the handler then fails, it cannot be retried, and an error is logged.
func TestA9_A16_HandlerCommitsTheJoinedTransaction(t *testing.T) {
	for name, result := range map[string]error{"and succeeds": nil, "and fails": fixture.ErrPlanned} {
		t.Run(name, func(t *testing.T) {
			s := newJoinedSite(t, time.Minute)
			s.publish(t, 3)

			s.run(t, router.Config{}, func(r *router.Router, joining message.Subscriber) {
				r.AddConsumerHandler("joined", "orders", joining, s.handler(func(_ context.Context, tx *sql.Tx) error {
					return errors.Join(tx.Commit(), result)
				}))
			})

			s.awaitOffset(t, 3)
			fixture.RequireOnce(t, s.db, "joined", 3)
			require.EqualValues(t, 1, s.runs.Load())

			if result == nil {
				require.True(t, s.log.Has("info", "WARNING: the handler committed the transaction itself", fixture.ID(1)), "%s", s.log)
			} else {
				require.True(t, s.log.Has("error", "redeliveries are skipped", fixture.ID(1)), "%s", s.log)
			}
		})
	}
}

// A16: a handler that executes COMMIT as SQL may go undetected, but still has exactly one effect.
func TestA16_HandlerCommitsTheJoinedTransactionBySQL(t *testing.T) {
	s := newJoinedSite(t, time.Minute)
	s.publish(t, 3)

	s.run(t, router.Config{}, func(r *router.Router, joining message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", joining, s.handler(func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, `COMMIT`)
			return err
		}))
	})

	s.awaitOffset(t, 3)
	fixture.RequireOnce(t, s.db, "joined", 3)
	require.EqualValues(t, 1, s.runs.Load())
}
