package single_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// passOn returns a handler that modifies the incoming message and returns it under a new ID, a common pattern.
func passOn(runs *int, result error) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return nil, err
		}

		_, err = tx.Exec(`INSERT INTO effects VALUES ('charged')`)
		*runs++
		msg.UUID = fmt.Sprint("out-", *runs)
		msg.Metadata.Set("seen", "yes")

		return []*message.Message{msg}, errors.Join(err, result)
	}
}

// A1, A8: every retry derives the inbox key from the original message.
func TestA1_A8_HandlerThatChangesTheMessage(t *testing.T) {
	b := stagetest.NewBench(t)
	b.UseDriver(&stagetest.UncertainCommits{Beginner: uow.SQL(b.DB), Left: 1})
	runs := 0

	_, err := b.WithInbox(passOn(&runs, nil))(message.NewMessage("1", nil))
	require.NoError(t, err)
	require.Equal(t, []string{"charged"}, b.Column(t, `SELECT name FROM effects`))

	msg := message.NewMessage("2", nil)
	_, err = b.WithInbox(passOn(&runs, stagetest.ErrPlanned))(msg)
	require.ErrorIs(t, err, stagetest.ErrPlanned)
	require.Equal(t, "2", msg.UUID, "the dead-letter path must get what was delivered")
	require.Empty(t, msg.Metadata)
}

// A19, A20: a delivery that is canceled during Retry's backoff is interrupted, not dead-lettered.
func TestA19_A20_EndDuringAPauseOfRetry(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	retry := wm.Retry{
		MaxRetries:      3,
		InitialInterval: time.Hour,
		MaxInterval:     time.Hour,
		ShouldRetry:     middleware.ShouldRetry,
	}
	handler := middleware.Interrupted(retry.Middleware(stagetest.WithoutOutput(func(*message.Message) error {
		cancel()
		return stagetest.ErrPlanned
	})))

	_, err := handler(message.NewMessageWithContext(ctx, "m", nil))
	require.ErrorIs(t, err, inbox.ErrInterrupted)
	require.False(t, middleware.ShouldDeadLetter(err))
}

// A19: if the application's timeout expires while waiting for a connection, the handler has not run, so the
// message is not dead-lettered.
func TestA19_TimeoutBeforeTheTransactionBegan(t *testing.T) {
	b := stagetest.NewBench(t)
	b.DB.SetMaxOpenConns(1)
	busy, err := b.DB.Conn(t.Context())
	require.NoError(t, err)

	handler := failure.Recover(wm.Timeout(time.Millisecond)(b.WithInbox(stagetest.WithoutOutput(stagetest.MustNotRun(t)))))
	err = stagetest.Call(t, handler, "m")
	require.NoError(t, busy.Close())

	require.False(t, middleware.ShouldDeadLetter(err), "%v", err)
}

func TestA5_GoexitNacks(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := middleware.Interrupted(failure.Recover(b.WithInbox(stagetest.WithoutOutput(func(*message.Message) error {
		runtime.Goexit()
		return nil
	}))))

	msg := message.NewMessage("m", nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = handler(msg)
	}()
	testutil.Receive(t, "the end of the handler's goroutine", done)
	select {
	case <-msg.Nacked():
	default:
		t.Fatal("neither acked nor nacked")
	}

	b.RequireEffects(t)
}
