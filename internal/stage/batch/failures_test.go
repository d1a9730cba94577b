package batch_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A5: when one message of a batch fails, the others still take effect exactly once. Its redelivery is
// handled individually.
func TestA5_PoisonMessageFailsAlone(t *testing.T) {
	for name, fail := range map[string]func(){
		"error": func() {},
		"panic": func() { panic("planned") },
		"ends its goroutine": func() {
			runtime.Goexit()
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBatchesOf(t, 4)
			failPoison := func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
				for _, msg := range messages {
					if msg.UUID == "poison" {
						msg.UUID = "renamed" // the retry must see the original ID
						fail()
						return nil, stagetest.ErrPlanned
					}
				}
				return nil, nil
			}
			h := failure.Recover(b.Handler(failPoison))

			results := b.Deliver(t, h, "a", "poison", "b", "c")
			if name != "ends its goroutine" { // after Goexit, the call returns no result
				require.Error(t, results[1])
			}

			for _, i := range []int{0, 2, 3} {
				require.NoError(t, results[i])
			}

			require.Equal(t, []string{"a poison b c", "a", "poison", "b", "c"}, b.Calls)

			b.Calls = nil
			_ = b.Deliver(t, h, "d", "poison", "e", "f")
			require.Equal(t, []string{"d", "poison", "e f"}, b.Calls, "it breaks no second batch")
			b.RequireEffects(t, "a", "b", "c", "d", "e", "f")
			require.Equal(t, 1, b.Log.Count("info", "one by one", "consumer=consumer", "messages=4"))
		})
	}
}

// A5: when a BatchError identifies the failed messages, the others are retried as a batch. The failed messages are
// then retried individually.
func TestA5_NamedFailuresLeaveTheOthersTogether(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 5)
	h := b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		named := middleware.BatchError{}
		for i, msg := range messages {
			if strings.HasPrefix(msg.UUID, "bad") {
				named[i] = fmt.Errorf("%w: %s", stagetest.ErrPlanned, msg.UUID)
			}
		}

		if len(named) > 0 {
			return nil, named
		}

		return nil, nil
	})

	results := b.Deliver(t, h, "a", "bad1", "b", "bad2", "c")
	require.ErrorIs(t, results[1], stagetest.ErrPlanned)
	require.EqualError(t, results[1], stagetest.ErrPlanned.Error()+": bad1")
	require.EqualError(t, results[3], stagetest.ErrPlanned.Error()+": bad2")

	require.NoError(t, errors.Join(results[0], results[2], results[4]))
	require.Equal(t, []string{"a bad1 b bad2 c", "a b c", "bad1", "bad2"}, b.Calls)
	b.RequireEffects(t, "a", "b", "c")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 3, "watermill_inbox.failed": 2})
}

// A5: a BatchError without a valid index fails the whole batch.
func TestA5_FailureWithoutANameIsOneOfAll(t *testing.T) {
	for name, err := range map[string]error{
		"nobody":       middleware.BatchError{},
		"out of range": middleware.BatchError{7: stagetest.ErrPlanned},
	} {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBatchesOf(t, 2)
			h := b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
				if len(messages) > 1 {
					return nil, err
				}
				return nil, nil
			})

			b.RequireHandled(t, h, "a", "b")
			b.RequireEffects(t, "a", "b")
		})
	}
}

// A5, A20: a canceled message stops waiting for its batch, and the other messages still succeed.
func TestA5_A20_ContextOfOneMessageEnds(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 3)
	begun := make(chan bool)
	cancelled := make(chan struct{})
	h := b.Handler(func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		if len(messages) == 3 {
			begun <- true
			<-ctx.Done()
			close(cancelled)
		}
		return nil, nil
	})

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := h(message.NewMessageWithContext(ctx, "ends", []byte("0")))
		ended <- err
	}()

	others := make(chan []error, 1)
	go func() { others <- b.Deliver(t, h, "a", "b") }()
	testutil.Receive(t, "the start of the batch", begun)

	// A canceled message does not wait for the running batch.
	waiting, giveUp := context.WithCancel(t.Context())
	giveUp()

	_, err := h(message.NewMessageWithContext(waiting, "late", []byte("9")))
	require.ErrorIs(t, err, inbox.ErrInterrupted)

	cancel()
	testutil.Receive(t, "the cancellation of the batch", cancelled)
	require.ErrorIs(t, testutil.Receive(t, "the canceled message's result", ended), inbox.ErrInterrupted)

	require.NoError(t, errors.Join(testutil.Receive(t, "the other results", others)...))
	b.RequireEffects(t, "a", "b")
}

// A5: one slow message can make the whole batch exceed the application's timeout. The redeliveries are handled
// individually, so that only the slow message uses up an attempt.
func TestA5_TimeOutOfABatchIsOneMessages(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 3)
	var timeout context.CancelFunc
	h := b.Handler(func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		for _, msg := range messages {
			if msg.UUID == "slow" {
				timeout()
				<-ctx.Done()
				return nil, ctx.Err()
			}
		}
		return nil, nil
	})

	deliver := func() []error {
		var ctx context.Context
		ctx, timeout = context.WithCancel(t.Context())
		return b.Deliver(t, func(msg *message.Message) ([]*message.Message, error) {
			delivered := msg.Context()
			defer msg.SetContext(delivered)
			msg.SetContext(ctx)
			return h(msg)
		}, "a", "b", "slow")
	}

	for _, err := range deliver() {
		require.ErrorIs(t, err, inbox.ErrInterrupted)
	}

	results := deliver()
	require.NoError(t, errors.Join(results[:2]...))
	require.ErrorIs(t, results[2], context.Canceled)
	require.NotErrorIs(t, results[2], inbox.ErrInterrupted, "it counts")
	require.Equal(t, []string{"a b slow", "a", "b", "slow"}, b.Calls)
	b.RequireEffects(t, "a", "b")
}

// A5: a failed message is kept out of later batches even without an inbox.
func TestA5_PoisonMessageWithoutAnInbox(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 2)
	var calls []string
	failPoison := func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		var ids []string
		for _, msg := range messages {
			ids = append(ids, msg.UUID)
		}

		calls = append(calls, strings.Join(ids, " "))
		if slices.Contains(ids, "poison") {
			return nil, stagetest.ErrPlanned
		}

		return nil, nil
	}
	h := middleware.Batch(b.Work, nil, b.BatchConfig, failPoison)

	for range 2 {
		results := b.Deliver(t, h, "a", "poison")
		require.NoError(t, results[0])
		require.ErrorIs(t, results[1], stagetest.ErrPlanned)
	}

	require.Equal(t, []string{"a poison", "a", "poison", "a", "poison"}, calls)
}

// A5: the batch function may filter its slice in place. The nil elements that this leaves do not fail any message.
func TestA5_BatchFunctionThatFiltersInPlace(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 3)
	h := failure.Recover(b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		_ = slices.DeleteFunc(messages, func(msg *message.Message) bool { return msg.UUID == "of no interest" })
		return nil, nil
	}))

	b.RequireHandled(t, h, "of no interest", "b", "c")

	require.Equal(t, []string{"of no interest b c"}, b.Calls)
	b.RequireEffects(t, "of no interest", "b", "c")
}

// A5: wrapping a BatchError in Permanent makes each of its errors permanent.
func TestA5_NamedFailuresThatArePermanent(t *testing.T) {
	b := stagetest.NewBatchesOf(t, 2)
	h := b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		if i := slices.IndexFunc(messages, func(msg *message.Message) bool { return msg.UUID == "bad" }); i >= 0 {
			return nil, middleware.Permanent(middleware.BatchError{i: stagetest.ErrPlanned})
		}
		return nil, nil
	})

	results := b.Deliver(t, h, "bad", "good")
	require.True(t, failure.IsPermanent(results[0]))
	require.ErrorIs(t, results[0], stagetest.ErrPlanned)
	require.NoError(t, results[1])
}
