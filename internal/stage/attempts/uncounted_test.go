package attempts_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// B6: the errors of a handler's own calls count in middlewares that the application has assembled.
func TestB6_ErrorOfAHandlersCallCounts(t *testing.T) {
	for _, mode := range []string{"transactional", "shared", "leased", "batch", "joined"} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				work := testdb.New(t).Work
				store := inboxstore.New(work)

				var cause error
				handler := stagetest.WithoutOutput(func(*message.Message) error { return cause })

				switch mode {
				case "shared":
					handler = middleware.Shared(work, store, middleware.SharedConfig{Inbox: stagetest.FixedConsumer})(handler)
				case "leased":
					handler = middleware.Leased(work, store, middleware.LeasedConfig{Inbox: stagetest.FixedConsumer})(handler)
				case "batch":
					failFirst := func(context.Context, []*message.Message) ([]*message.Message, error) {
						return nil, middleware.BatchError{0: cause}
					}
					handler = middleware.Batch(work, store, middleware.BatchConfig{Inbox: stagetest.FixedConsumer}, failFirst)
				case "joined":
					b := stagetest.NewBench(t)
					joined, err := b.DB.Begin()
					require.NoError(t, err)
					defer func() { require.NoError(t, joined.Rollback()) }()
					b.Join(joined, new(int))
					work = b.Work
					handler = b.WithInbox(handler)
				default:
					handler = middleware.Inbox(store, stagetest.FixedConsumer)(handler)
					handler = middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{})(handler)
				}

				cfg := middleware.AttemptsConfig{InboxConfig: stagetest.FixedConsumer, Max: 2}
				handler = middleware.Attempts(store, cfg)(handler)

				// The library's own errors of these kinds would not count.
				for i, err := range []error{
					inbox.ErrInFlight,
					inbox.ErrLeaseLost,
					inbox.ErrStore,
					inbox.ErrInterrupted,
					&uow.OpError{Op: "begin", Err: stagetest.ErrPlanned, Work: work},
					&uow.OpError{Op: "join", Err: stagetest.ErrPlanned, Work: work},
				} {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					cause = err

					_, first := handler(message.NewMessageWithContext(ctx, fmt.Sprint(i), nil))
					require.ErrorIs(t, first, cause)
					require.False(t, inbox.Transient(first), cause)
					require.False(t, inbox.Transient(middleware.Permanent(first)), cause)
					require.True(t, inbox.Transient(errors.Join(first, inbox.ErrInterrupted)), cause)

					_, second := handler(message.NewMessageWithContext(ctx, fmt.Sprint(i), nil))
					require.NoError(t, second, "the message is dead")
					cancel()
				}
			})
		})
	}
}

// A21: a message that its batch handler nacks rolls back one batch, not one per delivery.
func TestA21_NackedMessageLeavesItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		rolledBack := 0
		nackOne := func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
			if i := slices.IndexFunc(batch, func(msg *message.Message) bool { return msg.UUID == "nacked" }); i >= 0 {
				batch[i].Nack()
				if len(batch) > 1 {
					rolledBack++
				}
			}
			return nil, nil
		}
		cfg := middleware.BatchConfig{MaxMessages: 3, Wait: time.Second, Inbox: stagetest.FixedConsumer}
		handler := middleware.Batch(work, inboxstore.New(work), cfg, nackOne)

		for round := range 4 {
			var deliveries sync.WaitGroup
			for _, id := range []string{fmt.Sprint("a", round), "nacked", fmt.Sprint("b", round)} {
				deliveries.Go(func() {
					if _, err := handler(message.NewMessage(id, nil)); inbox.Transient(err) != (id == "nacked") {
						t.Errorf("%s: %v", id, err)
					}
				})
			}

			deliveries.Wait()
		}

		require.Equal(t, 1, rolledBack)
	})
}

// A16, B6: after a handler has rolled back a joined transaction, the subscriber gets it back immediately.
// The redelivery backs off.
func TestA16_B6_RollbackOfAJoinedTransactionBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		var tx *sql.Tx
		b.TxConfig.Joiner = func(context.Context) (uow.Joined, bool) {
			return uow.Joined{Tx: tx, Abandon: tx.Rollback}, true
		}

		var runs []time.Time
		handler := middleware.Abandoned(b.WithAttempts(middleware.AttemptsConfig{Max: 1}, func(*message.Message) error {
			runs = append(runs, time.Now())
			return tx.Rollback()
		}))

		for i := range 3 {
			var err error
			tx, err = b.DB.Begin()
			require.NoError(t, err)
			require.NoError(t, stagetest.Call(t, handler, "m"))
			require.Equal(t, runs[i], time.Now())
			require.GreaterOrEqual(t, runs[i].Sub(runs[0]), time.Duration(i)*time.Second)
		}

		require.Empty(t, b.Failing(t))
		require.Empty(t, b.Dead(t))
	})
}
