package single_test

import (
	"context"
	"database/sql"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A16: the transaction's owner commits the handler's work and the inbox row. A failed run is rolled back first,
// and a redelivery in the same transaction is skipped.
func TestA16_JoinedWorkIsTheOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		tx, err := b.DB.Begin()
		require.NoError(t, err)
		abandoned := 0
		b.Join(tx, &abandoned)

		fail := true
		handler := b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
			require.NoError(t, stagetest.WriteEffect(msg))
			if fail {
				return stagetest.ErrPlanned
			}
			return nil
		}))

		require.ErrorIs(t, stagetest.Call(t, handler, "m1"), stagetest.ErrPlanned)
		fail = false
		require.NoError(t, stagetest.Call(t, handler, "m1"))
		require.NoError(t, stagetest.Call(t, handler, "m1"), "a redelivery in the same transaction")
		require.Zero(t, abandoned)

		require.NoError(t, tx.Commit())
		b.RequireEffects(t, "m1")
		b.RequireCounts(t, "consumer", map[string]int64{
			"watermill_inbox.failed":  1,
			"watermill_inbox.handled": 1,
			"watermill_inbox.skipped": 1,
		})
	})
}

// A16, A19: a joined transaction that has already ended is abandoned immediately, without a retry or a counted
// attempt. The Abandoned middleware turns the error into an ack, so that the owner notices the ended transaction.
func TestA16_DeadJoinedTransactionIsAbandoned(t *testing.T) {
	b := stagetest.NewBench(t)
	tx, err := b.DB.Begin()
	require.NoError(t, err)
	require.NoError(t, tx.Rollback())

	abandoned := 0
	b.Join(tx, &abandoned)
	handler := b.WithInbox(stagetest.WithoutOutput(stagetest.MustNotRun(t)))

	err = stagetest.Call(t, handler, "m1")
	require.ErrorIs(t, err, inbox.ErrInterrupted)
	require.True(t, inbox.Transient(err))
	require.Equal(t, 1, abandoned)

	require.NoError(t, stagetest.Call(t, middleware.Abandoned(handler), "m1"))
	require.True(t, b.Log.Has("debug", "joined transaction is unusable", "m1"))
	b.RequireEffects(t)
}

// A16: without Abandon, the transport would not notice the ended transaction, so the delivery is nacked.
func TestA16_DeadJoinedTransactionWithoutAbandonIsNacked(t *testing.T) {
	b := stagetest.NewBench(t)
	tx, err := b.DB.Begin()
	require.NoError(t, err)
	require.NoError(t, tx.Rollback())

	b.TxConfig.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{Tx: tx}, true }
	handler := middleware.Abandoned(b.WithInbox(stagetest.Returning(nil)))

	require.ErrorIs(t, stagetest.Call(t, handler, "m1"), inbox.ErrInterrupted)
}

// A16: a delivery without a transaction runs in a new transaction. A transaction of the wrong type is a
// configuration error, which does not count against the message.
func TestA16_JoinerThatFindsNothingOrTheWrongThing(t *testing.T) {
	b := stagetest.NewBench(t)

	t.Run("no transaction", func(t *testing.T) {
		b.TxConfig.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }

		require.NoError(t, stagetest.Call(t, b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect)), "m1"))

		b.RequireEffects(t, "m1")
	})

	t.Run("the wrong type", func(t *testing.T) {
		b.TxConfig.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{Tx: 42}, true }

		err := stagetest.Call(t, b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect)), "m2")

		require.ErrorIs(t, err, uow.ErrWrongType)
		require.True(t, inbox.Transient(err))
	})
}

// A16: joined work is canceled 1s or 10% before the delivery's deadline, whichever margin is larger. Work that
// continues is stopped halfway through that margin.
func TestA16_DeadlineMargin(t *testing.T) {
	for _, test := range []struct{ deadline, work, late time.Duration }{
		{deadline: 5 * time.Second, work: 4 * time.Second, late: 4500 * time.Millisecond},
		{deadline: 30 * time.Second, work: 27 * time.Second, late: 28500 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
			defer cancel()

			start := time.Now()
			work, end, late := uowapi.BeforeDeadline(ctx)
			defer end()

			require.Equal(t, test.late, late.Sub(start))
			<-work.Done()
			require.Equal(t, test.work, time.Since(start))
			require.NoError(t, ctx.Err())
		})
	}

	// Without a deadline, there is no margin.
	work, end, late := uowapi.BeforeDeadline(t.Context())
	defer end()

	_, bounded := work.Deadline()
	require.False(t, bounded)
	require.True(t, late.IsZero())
}

// A16: a handler that times out is rolled back to the savepoint, and its delivery waits for the transport's
// deadline. If the handler ignores its context, the whole transaction is rolled back before the owner can commit
// it.
func TestA16_DeadlineEndsTheHandler(t *testing.T) {
	for name, test := range map[string]struct{ heeds, interrupts bool }{
		"heeds":                                  {heeds: true},
		"ignores":                                {},
		"ignores, by a driver for one goroutine": {interrupts: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // the fake clock does not advance during database calls
				b := stagetest.NewBench(t)
				tx, err := b.DB.Begin()
				require.NoError(t, err)

				ended := make(chan struct{})
				b.TxConfig.Joiner = func(context.Context) (uow.Joined, bool) {
					end := func() error { close(ended); return tx.Rollback() }
					if test.interrupts {
						forbidden := func() error {
							t.Error("rolled back while it is used")
							return nil
						}
						return uow.Joined{Tx: tx, Abandon: forbidden, Interrupt: end}, true
					}
					return uow.Joined{Tx: tx, Abandon: end}, true
				}

				handler := b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
					require.NoError(t, stagetest.WriteEffect(msg))
					if test.heeds {
						<-msg.Context().Done()
					} else {
						<-ended
					}
					return nil
				}))

				ctx, cancel := context.WithTimeout(t.Context(), 1200*time.Millisecond)
				defer cancel()

				_, err = handler(message.NewMessageWithContext(ctx, name, nil))
				require.ErrorIs(t, err, inbox.ErrInterrupted)

				if test.heeds {
					require.Error(t, ctx.Err(), "it is held until then")
					require.NoError(t, tx.Commit())
				} else {
					require.ErrorIs(t, tx.Commit(), sql.ErrTxDone)
				}

				b.RequireEffects(t)
			})
		})
	}
}
