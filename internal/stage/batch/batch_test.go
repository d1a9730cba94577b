package batch_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A3, A4: a batch is handled in order, in one transaction. Duplicates within and across batches never reach the
// batch function.
func TestA3_A4_BatchHandlesEachOnce(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 6)
	h := b.Handler(nil)

	b.RequireHandled(t, h, "d", "c", "d", "a", "b", "c")
	b.RequireHandled(t, h, "a", "z", "b", "y", "x", "y")
	b.RequireHandled(t, h, "a", "b", "c", "a", "b", "c")

	require.Equal(t, []string{"d c a b", "z y x"}, b.Calls)
	b.RequireEffects(t, "d", "c", "a", "b", "z", "y", "x")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 7, "watermill_inbox.skipped": 11})
}

type tenantKey struct{}

// A3: each message keeps its own context values. Its context also carries the batch's transaction, and is canceled
// when the batch ends.
func TestA3_MessagesOfABatchKeepTheirContexts(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 2)
	var contexts []context.Context
	h := b.Handler(func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		for _, msg := range messages {
			require.Equal(t, "tenant of "+msg.UUID, msg.Context().Value(tenantKey{}))

			one, err := uow.Tx[*sql.Tx](msg.Context())
			require.NoError(t, err)
			all, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			require.Same(t, all, one)

			derived, cancel := context.WithCancel(msg.Context())
			t.Cleanup(cancel)

			contexts = append(contexts, derived)
		}

		return nil, nil
	})

	withTenant := func(msg *message.Message) ([]*message.Message, error) {
		delivered := msg.Context()
		defer msg.SetContext(delivered)
		msg.SetContext(context.WithValue(delivered, tenantKey{}, "tenant of "+msg.UUID))
		return h(msg)
	}

	b.RequireHandled(t, withTenant, "a", "b")

	require.Equal(t, []string{"a b"}, b.Calls)
	for _, ctx := range contexts {
		testutil.Receive(t, "the cancellation of a message's context", ctx.Done())
	}
}

// A9: if the batch function commits the transaction, the inbox rows determine the outcome.
func TestA9_BatchFunctionCommits(t *testing.T) {
	for name, result := range map[string]error{
		"and succeeds":       nil,
		"and fails":          stagetest.ErrPlanned,
		"and sends too late": nil,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBatchesOf(t, 2)
				b.BatchConfig.Outbox = &stagetest.RecordingOutbox{}

				var produced []*message.Message
				if name == "and sends too late" {
					produced = []*message.Message{message.NewMessage("lost", nil)}
				}

				h := b.Handler(func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
					tx, err := uow.Tx[*sql.Tx](ctx)
					require.NoError(t, err)
					require.NoError(t, tx.Commit())
					return produced, result
				})

				b.RequireHandled(t, h, "a", "b") // the work is committed, so nothing is left to retry
				b.RequireEffects(t, "a", "b")
				require.Len(t, b.Calls, 1)

				if result == nil && produced == nil {
					require.Equal(t, 2, b.Log.Count("info", "WARNING: the batch handler committed"))
					return
				}

				for _, id := range []string{"a", "b"} { // the error is logged for each message
					require.Equal(t, 1, b.Log.Count("error", "The inbox row is committed", "message_uuid="+id))
				}
			})
		})
	}
}

// A9: the batch function rolls back, and another delivery immediately processes one of the messages. That
// message's inbox row must not be taken as proof that the batch committed.
func TestA9_BatchFunctionRollsBack(t *testing.T) {
	for _, other := range []string{"a", "b"} {
		t.Run(other, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBatchesOf(t, 2)
				h := b.Handler(func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
					if len(messages) == 2 {
						tx, err := uow.Tx[*sql.Tx](ctx)
						require.NoError(t, err)
						require.NoError(t, tx.Rollback())
						require.NoError(t, stagetest.Call(t, b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect)), other))
					}
					return nil, nil
				})

				b.RequireHandled(t, h, "a", "b")
				require.ElementsMatch(t, []string{"a", "b"}, b.Column(t, `SELECT name FROM effects`))
				require.Len(t, b.Calls, 2)
			})
		})
	}
}

func TestA11_BatchTakesNoUnusableKey(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 1)
	h := b.Handler(nil)

	require.ErrorIs(t, b.Deliver(t, h, "")[0], inbox.ErrNoMessageID)

	_, err := h(message.NewMessage("", nil))
	require.ErrorIs(t, err, inbox.ErrPhantom)

	require.Empty(t, b.Calls)
}

// A10: without an outbox, a batch function that returns messages fails, and its work is rolled back.
func TestA10_BatchOutputNeedsAnOutbox(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 2)
	h := b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		return messages, nil
	})

	for _, err := range b.Deliver(t, h, "a", "b") {
		require.ErrorIs(t, err, middleware.ErrBatchOutput)
	}

	b.RequireEffects(t)
}

// D5: with a zero Wait, the first message is handled immediately. The messages that arrive meanwhile form the
// next batches.
func TestD5_BatchIsWhatCameMeanwhile(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 100)
	b.BatchConfig.Wait = 0

	begun := make(chan bool, 1)
	finish := make(chan bool)
	h := b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		if messages[0].UUID == "first" {
			begun <- true
			<-finish
		}
		return nil, nil
	})

	first := make(chan []error, 1)
	go func() { first <- b.Deliver(t, h, "first") }()
	testutil.Receive(t, "the start of the first batch", begun)

	var ids []string
	for i := range 250 {
		ids = append(ids, fmt.Sprint("m", i))
	}

	rest := make(chan []error, 1)
	joined := make(chan bool, len(ids))
	announcing := func(msg *message.Message) ([]*message.Message, error) {
		joined <- true
		return h(msg)
	}
	go func() { rest <- b.Deliver(t, announcing, ids...) }()

	for range ids {
		testutil.Receive(t, "the arrival of a message", joined)
	}

	close(finish)
	require.NoError(t, errors.Join(testutil.Receive(t, "the first result", first)...))
	require.NoError(t, errors.Join(testutil.Receive(t, "the other results", rest)...))
	require.Len(t, b.Column(t, `SELECT name FROM effects`), 251)
	require.Less(t, len(b.Calls), 20, "they were handled together")
}

func TestBatchConfigFaults(t *testing.T) {
	t.Run("Validate names every problem", func(t *testing.T) {
		err := middleware.BatchConfig{MaxMessages: 1001, Wait: -time.Second}.Validate()

		require.ErrorContains(t, err, "MaxMessages must be between 1 and 1000, got 1001")
		require.ErrorContains(t, err, "Wait must not be negative, got -1s")
	})

	t.Run("the zero value is valid", func(t *testing.T) {
		require.NoError(t, middleware.BatchConfig{}.Validate())
	})

	t.Run("programs that predate Validate keep working", func(t *testing.T) {
		b := stagetest.NewBatchesOf(t, 5000)
		b.BatchConfig.Wait = -time.Second

		b.RequireHandled(t, b.Handler(nil), "a")
	})

	t.Run("a negative size fails the delivery", func(t *testing.T) {
		b := stagetest.NewBatchesOf(t, -1)

		err := b.Deliver(t, b.Handler(nil), "a")[0]

		require.ErrorContains(t, err, "MaxMessages must be between 1 and 1000, got -1")
	})
}
