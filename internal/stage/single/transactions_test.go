package single_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A retry in the same transaction would see the partial work of the failed run.
func TestA12_RetryOutsideGetsAFreshTransaction(t *testing.T) {
	b := stagetest.NewBench(t)
	seen := map[*sql.Tx]bool{}
	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		require.NoError(t, err)
		seen[tx] = true

		if err := stagetest.WriteEffect(msg); err != nil {
			return err
		}

		switch len(seen) {
		case 1:
			return stagetest.ErrPlanned
		case 2:
			panic(stagetest.ErrPlanned)
		}

		return nil
	}, b.FullChain(t)...)

	s.RequireAcked(t, "m")
	require.Len(t, seen, 3)
	b.RequireEffects(t, "m")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 1, "watermill_inbox.failed": 2})
}

// A16: an in-process broker can preserve the publisher's context, which may carry the publisher's transaction.
func TestA16_DeliveryDoesNotJoinWhatItsContextCarries(t *testing.T) {
	b := stagetest.NewBench(t)
	msg := message.NewMessage("m", nil)

	var publisher context.Context
	require.NoError(t, b.Work.Do(t.Context(), func(ctx context.Context) error {
		publisher = ctx
		return nil
	}))

	msg.SetContext(publisher) // this transaction has ended, so joining it would fail
	_, err := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))(msg)
	require.NoError(t, err)
	require.Equal(t, publisher, msg.Context())
	b.RequireEffects(t, "m")
}

// A5: cancellation and timeout both roll back the transaction. The application's timeout counts as an ordinary failure.
func TestA5_EndOfTheContextRollsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock does not advance during database calls
		b := stagetest.NewBench(t)
		ctx, cancel := context.WithCancel(t.Context())
		msg := message.NewMessageWithContext(ctx, "m", nil)
		handler := middleware.Interrupted(b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
			require.NoError(t, stagetest.WriteEffect(msg))
			cancel()
			return nil
		})))

		_, err := handler(msg)
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorIs(t, err, inbox.ErrInterrupted, "the delivery itself is over: that is nobody's fault")
		b.RequireEffects(t)

		slow := b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
			require.NoError(t, stagetest.WriteEffect(msg))
			<-msg.Context().Done()
			return nil
		}))
		timeout := failure.Recover(wm.Timeout(200 * time.Millisecond)(slow))

		err = stagetest.Call(t, timeout, "m")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, inbox.ErrInterrupted)
		b.RequireEffects(t)

		synctest.Wait() // a ping from the timeout may still be opening the database, which the cleanup removes
	})
}

// A5: a timeout that expires before the transaction begins is logged with the message ID and the fix. A canceled
// delivery logs no error.
func TestA5_MessageThatWaitsLongerThanItsTimeout(t *testing.T) {
	const line = "Message has waited longer than its time-out allows"
	late, cancel := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
	defer cancel()

	cancelled, end := context.WithCancel(t.Context())
	end()

	for name, makeHandler := range map[string]func(*testing.T) (*stagetest.Bench, message.HandlerFunc){
		"one transaction each": func(t *testing.T) (*stagetest.Bench, message.HandlerFunc) {
			b := stagetest.NewBench(t)
			return b, b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))
		},
		"batch": func(t *testing.T) (*stagetest.Bench, message.HandlerFunc) {
			b := stagetest.NewBatchesOf(t, 2)
			return b.Bench, b.Handler(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, handler := makeHandler(t)
			_, err := handler(message.NewMessageWithContext(cancelled, "cancelled", nil))
			require.ErrorIs(t, err, inbox.ErrInterrupted)
			require.Zero(t, b.Log.Count("error"), b.Log)

			_, err = handler(message.NewMessageWithContext(late, "late", nil))
			require.ErrorIs(t, err, inbox.ErrInterrupted)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err,
				"the timeout starts when the message is delivered, so raise it or reduce the number of messages in flight")
			require.Equal(t, 1, b.Log.Count("error", line, "message_uuid=late", "consumer=", "reduce the number"), b.Log)
		})
	}
}

// A7: a busy error is retried in a new transaction, a limited number of times.
func TestA7_BusyDatabaseIsAskedAgain(t *testing.T) {
	b := stagetest.NewBench(t)
	for _, test := range []struct{ retries, busy, runs int }{
		{retries: 0, busy: 2, runs: 3},
		{retries: 1, busy: 1, runs: 2},
		{retries: 1, busy: 2, runs: 2},
	} {
		b.TxConfig.Retries = test.retries
		runs := 0
		handler := b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
			runs++
			if runs <= test.busy {
				return sqliteLocked // sqliteBusy cannot occur in a transaction that has the write lock
			}
			return nil
		}))

		err := stagetest.Call(t, handler, fmt.Sprintf("m%d%d", test.retries, test.busy))

		require.Equal(t, test.runs, runs)
		if test.runs > test.busy {
			require.NoError(t, err)
		} else {
			require.Equal(t, sqliteLocked, err)
		}
	}
}

// engineError is an error with a SQLite result code.
type engineError int

const (
	sqliteBusy     engineError = 5
	sqliteLocked   engineError = 6
	sqliteReadOnly engineError = 8
	sqliteFull     engineError = 13
)

func (engineError) Error() string { return "an error of the engine" }

func (e engineError) Code() int { return int(e) }

// The subtests are steps that share one database and one outbox.
func TestA10_ReturnedMessagesAreStagedInTheTransaction(t *testing.T) {
	b := stagetest.NewBench(t)
	stage := &stagetest.RecordingOutbox{}
	outbox := middleware.Outbox(stage)
	returns := func(msg *message.Message) ([]*message.Message, error) {
		return []*message.Message{message.NewMessage("1", nil), message.NewMessage("2", nil)}, stagetest.WriteEffect(msg)
	}

	run := func(t *testing.T, handler message.HandlerFunc, chain []message.HandlerMiddleware) *stagetest.Source {
		r, err := message.NewRouter(message.RouterConfig{}, nil)
		require.NoError(t, err)

		s := stagetest.NewSource()
		r.AddMiddleware(chain...)
		r.AddHandler("handler", "topic", s, "published", fake.Forbidden(t), handler)
		testutil.Run(t, r)
		return s
	}

	t.Run("output needs a topic", func(t *testing.T) {
		require.ErrorIs(t, stagetest.Call(t, b.WithInbox(outbox(returns)), "m"), middleware.ErrNoPublishTopic)

		require.Zero(t, stage.Calls)
		b.RequireEffects(t)
	})

	t.Run("the outbox fails outside the transaction", func(t *testing.T) {
		s := run(t, returns, b.Chain(outbox))

		s.RequireNacked(t, "outside", "enqueued without a transaction")
	})

	t.Run("output is committed with the inbox row", func(t *testing.T) {
		// Timeout leaves a canceled context on the message.
		s := run(t, wm.Timeout(stagetest.LongWait)(returns), append(b.Chain(), outbox))

		stage.Err = stagetest.ErrPlanned
		s.RequireNacked(t, "m", "work whose output cannot be enqueued must not be committed")

		stage.Err = nil
		s.RequireAcked(t, "m")
		s.RequireAcked(t, "m")

		require.Equal(t, []string{"published/1", "published/2"}, stage.Staged, "each message once")
		require.Equal(t, []string{"m"}, b.Column(t, `SELECT message_id FROM inbox_messages WHERE message_id = 'm'`))
	})

	t.Run("a handler that fails or has no output enqueues nothing", func(t *testing.T) {
		stage.Calls = 0
		fails := func(*message.Message) ([]*message.Message, error) {
			return []*message.Message{message.NewMessage("3", nil)}, stagetest.ErrPlanned
		}

		require.Equal(t, stagetest.ErrPlanned, stagetest.Call(t, b.WithInbox(outbox(fails)), "failed"))
		require.NoError(t, stagetest.Call(t, b.WithInbox(outbox(stagetest.WithoutOutput(stagetest.WriteEffect))), "silent"))

		require.Zero(t, stage.Calls)
	})
}
